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
const continueButton = document.querySelector("[data-continue] button");
if (continueButton) continueButton.form.requestSubmit(continueButton);
if (!document.querySelector("[role=alert]")) setInterval(() => refresh().catch(() => {}), refreshInterval);
