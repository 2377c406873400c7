// The UI works without this script. It periodically refetches the page and replaces the live
// parts that have changed, except for a part that has the focus.
"use strict";
const refreshInterval = 3000;
async function refresh() {
	const parts = [...document.querySelectorAll("[data-live]")];
	if (document.hidden || parts.length === 0) return;
	const response = await fetch(location.href, { headers: { Accept: "text/html" } });
	if (!response.ok) return;
	const now = new DOMParser().parseFromString(await response.text(), "text/html");
	for (const part of parts) {
		const next = now.getElementById(part.id);
		if (next && !part.contains(document.activeElement) && next.innerHTML !== part.innerHTML) part.replaceWith(document.adoptNode(next));
	}
}
// A new token's secret must not come back with the browser's history, and a reload should open the list
// instead of submitting the form again.
const secret = document.querySelector("[data-secret]");
if (secret) {
	history.replaceState(null, "", location.href);
	addEventListener("pagehide", () => secret.replaceChildren("The secret is no longer shown."));
	const copy = secret.querySelector("button");
	copy.hidden = !navigator.clipboard;
	copy.onclick = () => navigator.clipboard.writeText(secret.querySelector("code").textContent)
		.then(() => { copy.textContent = "Copied"; }, () => { copy.textContent = "Copy failed"; });
}
// An editor marks a value that seems to be meant as JSON, but is not valid. It can still be saved. Neither
// the section of an INI file nor a template looks like JSON.
const looksLikeJSON = /^\s*(\{(?![{%])|\[\s*(["{[\]\d-]|true\b|false\b|null\b))/;
function jsonError(text) {
	try {
		JSON.parse(text);
		return "";
	} catch (error) {
		return error.message;
	}
}
for (const editor of document.querySelectorAll("textarea[name=value]:not([hidden])")) {
	const note = Object.assign(document.createElement("p"), { id: "json-error", className: "problem all", role: "status" });
	editor.closest("label").after(note);
	editor.setAttribute("aria-describedby", note.id);
	const wasJSON = looksLikeJSON.test(editor.defaultValue) && !jsonError(editor.defaultValue);
	const check = () => {
		const key = editor.form.elements.key?.value ?? new URL(editor.form.action).searchParams.get("key");
		const expected = wasJSON || key.endsWith(".json") || looksLikeJSON.test(editor.value);
		const error = expected && editor.value.trim() ? jsonError(editor.value) : "";
		note.textContent = error && `This is not valid JSON: ${error}. You can save it anyway.`;
		editor.setAttribute("aria-invalid", Boolean(error));
	};
	editor.form.addEventListener("input", check);
	check();
}
const continueButton = document.querySelector("[data-continue] button");
if (continueButton) continueButton.form.requestSubmit(continueButton);
if (!document.querySelector("[role=alert]")) setInterval(() => refresh().catch(() => {}), refreshInterval);
