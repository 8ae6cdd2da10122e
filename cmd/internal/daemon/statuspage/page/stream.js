// This module reads the API's stream of changes. It reconnects automatically, and disconnects while the page is hidden.

const timeout = 12_000; // ms without data; a running daemon sends a line every 5 s
const pause = 2_000; // ms before reconnecting

// ask fetches a URL and returns the response. If the server rejects the request, ask throws an error with the reason
// as its message and the HTTP status as its cause.
export async function ask(question, signal) {
	const answer = await fetch(question, { signal });
	if (answer.ok) return answer;
	throw new Error(await reason(answer), { cause: answer.status });
}

// reason extracts the error message from a response. For a proxy's HTML error page, it returns only the status.
async function reason(answer) {
	const kind = answer.headers.get('Content-Type') ?? '';
	if (kind.startsWith('application/json')) return (await answer.json()).error;
	if (kind.startsWith('text/plain')) return answer.text();
	return `${answer.status} ${answer.statusText}`;
}

// watch calls begin before each connection and take for each document. When the connection fails, it calls lost with
// the server's error message, if there is one.
export async function watch(begin, take, lost) {
	for (;;) {
		await visible();
		const why = await read(begin, take).catch((e) => e);
		if (document.hidden) continue;
		console.warn(why);
		lost(why?.cause && why.message);
		await new Promise((done) => setTimeout(done, pause));
	}
}

// visible resolves when the page is visible.
function visible() {
	return new Promise((done) => {
		const check = () => {
			if (document.hidden) return;
			document.removeEventListener('visibilitychange', check);
			done();
		};
		document.addEventListener('visibilitychange', check);
		check();
	});
}

async function read(begin, take) {
	const end = new AbortController();
	const hide = () => document.hidden && end.abort();
	document.addEventListener('visibilitychange', hide);
	let silence;
	const resetTimeout = () => {
		clearTimeout(silence);
		silence = setTimeout(() => end.abort(), timeout);
	};
	try {
		resetTimeout();
		await begin(end.signal);
		const answer = await ask('v1/watch?changes=1&ask=1', end.signal);
		const text = answer.body.pipeThrough(new TextDecoderStream()).getReader();
		let line = []; // in a large cluster, one line arrives in many chunks
		for (;;) {
			const { done, value } = await text.read();
			if (done) return;
			resetTimeout();
			const [rest, ...next] = value.split('\n');
			line.push(rest);
			for (const first of next) {
				take(JSON.parse(line.join('')));
				line = [first];
			}
		}
	} finally {
		clearTimeout(silence);
		document.removeEventListener('visibilitychange', hide);
	}
}
