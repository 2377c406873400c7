// Keeps what the user has typed into a form with data-draft, until it is saved or discarded. A draft survives an error,
// a new login, Back and a reload, and ends with the tab. It includes the version on which it is based, so that saving
// it still detects a conflict.
const submitted = "submitted";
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
const nameOf = form => `draft ${new URL(".", location).pathname} ${form.dataset.draft}`;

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
	const changed = draft.cas !== original.cas ? " The stored version has changed since you began them." : "";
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

// Back and a reload must not report a save again.
const saved = document.querySelector("[data-saved]");
if (saved) {
	forgetSubmitted();
	const address = new URL(location);
	address.searchParams.delete("saved");
	history.replaceState(null, "", address);
	saved.closest("form")?.addEventListener("input", () => saved.remove());
}
if (form) track();
document.querySelector("[data-discard]")?.addEventListener("click", () => {
	if (form) withStorage(storage => storage.removeItem(nameOf(form)));
	else forgetSubmitted();
});
document.querySelector("form.logout")?.addEventListener("submit", () => withStorage(storage => storage.clear()));
