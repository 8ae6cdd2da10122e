// The stream of changes of the API. It is read again by itself after whatever ended it, and not while nobody looks.

const patience = 12_000; // ms of silence; a daemon that lives sends a line every 5 s
const pause = 2_000; // ms until it is asked again

// ask gives the answer to a question, or fails: where it was refused, with the reason and the status as cause.
export async function ask(question, signal) {
	const answer = await fetch(question, { signal });
	if (answer.ok) return answer;
	throw new Error(await reason(answer), { cause: answer.status });
}

// reason is what a refusal says. A proxy's is a page, of which the status tells enough.
async function reason(answer) {
	const kind = answer.headers.get('Content-Type') ?? '';
	if (kind.startsWith('application/json')) return (await answer.json()).error;
	if (kind.startsWith('text/plain')) return answer.text();
	return `${answer.status} ${answer.statusText}`;
}

// watch has each document taken, after begin has asked what it needs, and tells when there is no answer, and the
// daemon's reason if it gave one.
export async function watch(begin, take, lost) {
	for (;;) {
		await seen();
		const why = await read(begin, take).catch((e) => e);
		if (document.hidden) continue;
		console.warn(why);
		lost(why?.cause && why.message);
		await new Promise((done) => setTimeout(done, pause));
	}
}

// seen waits until somebody can see the page.
function seen() {
	return new Promise((done) => {
		const look = () => {
			if (document.hidden) return;
			document.removeEventListener('visibilitychange', look);
			done();
		};
		document.addEventListener('visibilitychange', look);
		look();
	});
}

async function read(begin, take) {
	const end = new AbortController();
	const hide = () => document.hidden && end.abort();
	document.addEventListener('visibilitychange', hide);
	let silence;
	const heard = () => {
		clearTimeout(silence);
		silence = setTimeout(() => end.abort(), patience);
	};
	try {
		heard();
		await begin(end.signal);
		const answer = await ask('v1/watch?changes=1', end.signal);
		const text = answer.body.pipeThrough(new TextDecoderStream()).getReader();
		let line = []; // a large cluster's comes in many pieces
		for (;;) {
			const { done, value } = await text.read();
			if (done) return;
			heard();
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
