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
for (const editor of document.querySelectorAll("textarea[name=value]")) {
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
