// Keeps what the user has typed into a form with data-draft, until it is saved or discarded. A draft survives an error,
// a new login, Back and a reload, and ends with the tab. It includes the version on which it is based, so that saving
// it still detects a conflict.
const form = document.querySelector("form[data-draft]");

// A browser may deny storage, or have no room. The forms then work as they do without scripts.
function withStorage(use) {
	try {
		return use(sessionStorage);
	} catch {
		return null;
	}
}

// Several rings can be behind one proxy.
const scope = `chord ${new URL(".", location).pathname} `;
const nameOf = form => scope + form.dataset.draft;
// This item names the draft that the user has submitted, for as long as the pages that follow answer forms.
const submitted = `${scope}submitted`;
const forget = draft => withStorage(storage => storage.removeItem(scope + draft));

// Of the hidden fields, only the version belongs to a draft.
const fields = () => [...form.querySelectorAll("input:not([type=hidden]), input[name=cas], textarea")];
const isCheckbox = field => field.type === "checkbox";
const idOf = field => (isCheckbox(field) ? `${field.name} ${field.value}` : field.name);
const read = () => Object.fromEntries(fields().map(field => [idOf(field), isCheckbox(field) ? field.checked : field.value]));

function fill(values) {
	for (const field of fields()) {
		if (idOf(field) in values) field[isCheckbox(field) ? "checked" : "value"] = values[idOf(field)];
	}
	form.dispatchEvent(new Event("input"));
}

const differs = (a, b) => Object.keys(a).some(id => id !== "cas" && a[id] !== b[id]);

function forgetSubmitted() {
	withStorage(storage => {
		storage.removeItem(storage.getItem(submitted));
		storage.removeItem(submitted);
	});
}

function restore(draft, original) {
	fill(draft);
	const note = Object.assign(document.createElement("p"), { className: "all warning", role: "status" });
	const discard = Object.assign(document.createElement("button"), { type: "button", textContent: "Discard them" });
	const change = original.cas === "0" ? "The key has been deleted" : "The stored version has changed";
	const changed = draft.cas !== original.cas ? ` ${change} since you began them.` : "";
	note.append(`These are your unsaved changes.${changed} `, discard);
	form.prepend(note);
	for (const field of form.querySelectorAll("details input")) {
		if (field.value !== original[field.name]) field.closest("details").open = true;
	}
	discard.onclick = () => {
		fill(original);
		note.remove();
	};
}

function track() {
	const echo = "echo" in form.dataset;
	const original = read();
	const keep = () => withStorage(storage => {
		if (echo || differs(read(), original)) storage.setItem(nameOf(form), JSON.stringify(read()));
		else storage.removeItem(nameOf(form));
	});
	if (echo) forgetSubmitted(); // The server has returned the input, perhaps in another form.
	const draft = !echo && withStorage(storage => JSON.parse(storage.getItem(nameOf(form))));
	if (draft && differs(draft, original)) restore(draft, original);
	keep();
	form.addEventListener("input", keep);
	form.addEventListener("submit", () => withStorage(storage => storage.setItem(submitted, nameOf(form))));
}

// trackRefused adds to the submitted draft what the user types on the page that has refused it.
function trackRefused(editor) {
	editor.addEventListener("input", () => withStorage(storage => {
		const name = storage.getItem(submitted);
		const draft = JSON.parse(storage.getItem(name));
		if (draft) storage.setItem(name, JSON.stringify({ ...draft, value: editor.value }));
	}));
}

const saved = document.querySelector("[data-saved]");
const answers = document.body.dataset.answers;
if (saved) {
	forgetSubmitted();
	if (saved.dataset.saved) forget(saved.dataset.saved); // The value may have come from another form.
	// Back and a reload must not report the save again.
	const address = new URL(location);
	address.searchParams.delete("saved");
	history.replaceState(null, "", address);
	saved.closest("form")?.addEventListener("input", () => saved.remove());
} else if (!answers) {
	withStorage(storage => storage.removeItem(submitted));
} else if (withStorage(storage => storage.getItem(storage.getItem(submitted)))) {
	// Back and a reload open the form with its draft, which may be newer than what they would submit again.
	history.replaceState(null, "", answers);
}
if (form) track();
document.querySelectorAll("[data-refused]").forEach(trackRefused);
document.querySelector("[data-discard]")?.addEventListener("click", () => {
	if (form) forget(form.dataset.draft);
	else forgetSubmitted();
});
document.querySelector("form[data-deletes]")?.addEventListener("submit", event => forget(event.target.dataset.deletes));
document.querySelector("form.logout")?.addEventListener("submit", () => withStorage(storage => {
	for (const name of Object.keys(storage)) {
		if (name.startsWith(scope)) storage.removeItem(name);
	}
}));
