// Refetches the page and replaces its live parts. If that fails, the page says since when it is out of date.
const interval = 3000;
// A page is out of date at this age, even if no request has failed yet.
const maxAge = 10000;
const requestTimeout = 15000;

const banner = document.getElementById("stale");
const liveParts = () => [...document.querySelectorAll("[data-live]")];
// If only the header is live, the start page supplies it. That needs no quorum, and submits no form again.
const isLive = Boolean(document.querySelector("main [data-live]"));
const source = isLive ? location.href : "./";
const loadedAt = new Date(performance.timeOrigin);
let refreshedAt = new Date();
let failure = "";
let busy = false;

function showAge() {
	const stale = Boolean(failure) || Date.now() - refreshedAt > maxAge;
	const shown = isLive ? refreshedAt : loadedAt;
	const today = shown.toDateString() === new Date().toDateString();
	const since = today ? shown.toLocaleTimeString() : shown.toLocaleString();
	setText(banner.querySelector("strong"), `This page is out of date. It shows the state of ${since}.`);
	setText(banner.querySelector("span"), failure || "The agent has not answered yet.");
	banner.hidden = !stale;
	document.body.classList.toggle("stale", stale);
}

// Screen readers announce every assignment.
function setText(element, text) {
	if (element.textContent !== text) element.textContent = text;
}

// replace keeps the focus on the same link, if the new part still has it.
function replace(part, next) {
	if (next.innerHTML === part.innerHTML) return;
	const focused = part.contains(document.activeElement) && document.activeElement;
	part.replaceWith(document.adoptNode(next));
	if (!focused) return;
	const same = [next, ...next.querySelectorAll("a")].find(link => link.href === focused.href);
	(same ?? document.getElementById("main")).focus({ preventScroll: true });
}

// update returns why it could not replace all live parts, or "".
async function update() {
	let text;
	try {
		const response = await fetch(source, { headers: { Accept: "text/html" }, signal: AbortSignal.timeout(requestTimeout) });
		text = await response.text();
	} catch {
		return "The agent does not answer.";
	}
	const page = new DOMParser().parseFromString(text, "text/html");
	const parts = liveParts().map(part => [part, page.getElementById(part.id)]);
	if (parts.some(([, next]) => !next)) return page.querySelector("main h1")?.textContent ?? "The agent does not answer.";
	for (const [part, next] of parts) replace(part, next);
	return "";
}

async function refresh() {
	if (document.hidden) return;
	showAge();
	if (busy) return;
	busy = true;
	const began = new Date();
	failure = await update();
	if (!failure) refreshedAt = began;
	busy = false;
	showAge();
}

if (liveParts().length > 0) {
	setInterval(refresh, interval);
	document.addEventListener("visibilitychange", refresh);
}
