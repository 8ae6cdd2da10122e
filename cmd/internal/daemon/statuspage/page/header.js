// This module renders the text of the page: the headline, the legend with its counts, the findings and the latest change.

import { here, looks } from './states.js';

const number = new Intl.NumberFormat('en');
const percent = new Intl.NumberFormat('en', { style: 'percent', maximumFractionDigits: 1 });
const clock = new Intl.DateTimeFormat('en-GB', { timeStyle: 'medium' });
const day = new Intl.DateTimeFormat('en-GB', { dateStyle: 'medium' });
const by = (id) => document.getElementById(id);

// when formats a time of day, with the date unless it is today.
export function when(time) {
	const [at, today] = [new Date(time), new Date()];
	return at.toDateString() === today.toDateString() ? clock.format(at) : `${day.format(at)}, ${clock.format(at)}`;
}

// listSome lists the first few names, and counts the others.
function listSome(names) {
	const more = names.length > 3 ? ` and ${number.format(names.length - 3)} more` : '';
	return `${names.slice(0, 3).join(', ')}${more}`;
}

// headline shows how many nodes are present, or why that is unknown. about is the newest document. lost is set if the
// daemon does not answer, and holds the time of the last update and the server's error message, if there is one.
// unanswered names the groups that the daemon has asked without success.
export function headline(about, lost, unanswered = []) {
	const asked = location.host;
	let [trust, title, more] = ['valid', '', ''];
	if (lost) {
		trust = 'silent';
		title = 'No answer';
		const why = lost.refusal ? `${asked} says: ${lost.refusal}` : `the daemon at ${asked} does not answer`;
		more = `${why}; last update: ${when(lost.lastUpdate)}`;
	} else if (!about.instance) {
		trust = 'invalid';
		title = 'No view yet';
		more = `${about.cluster} · the node at ${asked} is waiting; run rollcall status on it to see why`;
		if (about.hint) more += ` · ${about.hint}`;
	} else if (!about.valid) {
		trust = 'invalid';
		title = 'View not valid';
		const why = about.hint ?? `the node at ${asked} may be partitioned; try another node`;
		more = `${about.cluster} · epoch ${number.format(about.epoch)} · ${why}`;
	} else {
		const all = Object.values(about.counts).reduce((sum, n) => sum + n, 0);
		const there = here.reduce((sum, state) => sum + about.counts[state], 0);
		title = `${number.format(there)} of ${number.format(all)} nodes here`;
		more = `${about.cluster} · epoch ${number.format(about.epoch)} since ${when(about.at)} · valid`;
		if (unanswered.length) more += ` · no answer from ${listSome(unanswered)}, whose nodes may be stale or in quarantine`;
	}
	document.body.dataset.trust = trust;
	document.title = `${title} · Rollcall`;
	if (by('headline').textContent !== title) by('headline').textContent = title; // screen readers announce every write
	by('view').textContent = more;
}

// legend creates a filter button for each state. It returns a function that updates the counts.
export function legend(choose) {
	let only = null;
	const entries = Object.entries(looks).map(([state, meaning]) => {
		const button = document.createElement('button');
		const [count, item] = [document.createElement('b'), document.createElement('li')];
		button.title = meaning;
		button.setAttribute('aria-pressed', false);
		button.style.setProperty('--color', `var(--${state})`);
		button.style.setProperty('--mark', `var(--${state}-mark)`);
		button.append(count, ` ${state}`);
		button.addEventListener('click', () => {
			only = only === state ? null : state;
			for (const e of entries) e.button.setAttribute('aria-pressed', e.state === only);
			choose(only);
		});
		item.hidden = true;
		item.append(button);
		by('legend').append(item);
		return { state, button, count, item };
	});
	return (counts) => {
		for (const { state, count, item } of entries) {
			count.textContent = number.format(counts[state]);
			item.hidden = !counts[state] && state !== only;
		}
	};
}

// describeFinding names the blamed part and the symptom of a finding.
export function describeFinding({ scope, nodes = [], groups = [], code, check, loss, rail }) {
	const part = [scope !== 'node' && scope.replace('_', ' '), [...nodes, ...groups].join(' and ')];
	const symptom = [code.replace('_', ' '), check, loss && percent.format(loss), rail && `on ${rail}`];
	return [part, symptom].map((words) => words.filter(Boolean).join(' ')).join(': ');
}

// listFindings shows the first few findings of a document.
export function listFindings({ findings = [], findings_omitted: omitted = 0 }) {
	const rest = Math.max(0, findings.length - 3) + omitted;
	const more = rest ? `; and ${number.format(rest)} more (run rollcall findings)` : '';
	const text = findings.length ? `Degraded: ${findings.slice(0, 3).map(describeFinding).join('; ')}${more}` : '';
	by('findings').hidden = !text;
	if (by('findings').textContent !== text) by('findings').textContent = text;
}

// latest shows the nodes whose state changed most recently.
export function latest(nodes) {
	const parts = Object.keys(looks).map((state) => {
		const names = nodes.filter((n) => n.state === state).map((n) => n.name);
		return names.length && `${listSome(names)}: ${state}`;
	});
	if (nodes.length) by('latest').textContent = `${when(new Date())}  ${parts.filter(Boolean).join('; ')}`;
}
