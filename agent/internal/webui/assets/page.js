// The UI works without scripts. They keep it current, and keep the user from losing input.
import "./drafts.js";
import "./json.js";
import "./refresh.js";

// A second click would discard the answer to the first, which may hold a new token's secret. The user may also have
// stopped the request, so the form is blocked only for as long as a request can take.
const longestRequest = 12000;
let submittedAt = -Infinity;
// A form that Back brings from the browser's cache after it was submitted has an old version, or a used token accessor.
addEventListener("pageshow", event => {
	if (event.persisted && submittedAt > -Infinity) location.reload();
});
for (const form of document.querySelectorAll("main form[method=post]")) {
	form.addEventListener("submit", event => {
		if (performance.now() - submittedAt < longestRequest) event.preventDefault();
		else submittedAt = performance.now();
	});
}

// The theme changes without loading the page again.
const theme = document.querySelector("form.theme");
theme.hidden = false;
theme.addEventListener("submit", event => {
	event.preventDefault();
	document.documentElement.dataset.theme = event.submitter.value;
	const body = new URLSearchParams({ theme: event.submitter.value });
	fetch(theme.action, { method: "POST", body, redirect: "manual", keepalive: true }).catch(() => {}); // refresh.js reports an outage.
});

// A new token's secret must not come back with the browser's history, and a reload should open the list
// instead of submitting the form again.
const secret = document.querySelector("[data-secret]");
if (secret) {
	history.replaceState(null, "", "tokens");
	addEventListener("pagehide", () => secret.replaceChildren("The secret is no longer shown."));
	const copy = secret.querySelector("button");
	copy.hidden = !navigator.clipboard;
	copy.onclick = () => navigator.clipboard.writeText(secret.querySelector("code").textContent)
		.then(() => { copy.textContent = "Copied"; }, () => { copy.textContent = "Copy failed"; });
}

const continueButton = document.querySelector("[data-continue] button");
if (continueButton) addEventListener("pageshow", () => continueButton.form.requestSubmit(continueButton), { once: true });
