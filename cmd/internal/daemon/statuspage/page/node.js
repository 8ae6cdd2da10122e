// This module shows the details of the selected node. Data from the API is always inserted as text, never as HTML.

import { ask } from './stream.js';
import { describeFinding, when } from './header.js';
import { states } from './states.js';

// describe fills the section immediately from the model, and again when the daemon has returned the node's details.
export async function describe(section, { name, state }, group, signal) {
	const fill = (rows, events) => section.replaceChildren(element('h2', name), list(rows), history(events, name));
	const known = [['state', state === 'degraded' ? 'alive, degraded' : state], ['group', group]];
	fill(known, []);
	try {
		const node = await (await ask(`v1/node?ask=1&name=${encodeURIComponent(name)}`, signal)).json();
		const [last, ...before] = node.events.toReversed();
		if (node.unanswered) known.push(['unknown', 'its group did not answer, so the node may be stale or in quarantine']);
		if (node.since) known.push(['since', when(node.since)]);
		if (node.expected) {
			const { until, until_back: untilBack, why, by } = node.expected;
			known.push(['expected', `down until ${untilBack ? 'back' : when(until)}: ${why} (${by})`]);
		}
		if (node.outage) {
			const { until, why, by } = node.outage;
			known.push(['expected', `network outage until ${when(until)}: ${why} (${by})`]);
		}
		for (const finding of node.findings ?? []) {
			known.push(['degraded', `${describeFinding(finding)}, since ${when(finding.since)}`]);
			if (finding.evidence) known.push(['evidence', finding.evidence]);
			if (finding.next_check) known.push(['next check', finding.next_check]);
		}
		if (['stale', 'quarantined', 'probation'].includes(node.state)) known.push(['cause', states[node.state]]);
		if (last) known.push(['why', describeEvent(last, name)]);
		else if (node.state !== 'alive') known.push(['why', 'this daemon has no event for the node']);
		fill(known, before);
	} catch (why) {
		if (!signal.aborted) fill([...known, ['why', `no answer: ${why.message}`]], []);
	}
}

function list(rows) {
	const dl = document.createElement('dl');
	for (const [term, text] of rows) dl.append(element('dt', term), element('dd', text));
	return dl;
}

function history(events, name) {
	const ol = document.createElement('ol');
	for (const e of events) ol.append(element('li', `${when(e.at)}  ${describeEvent(e, name)}`));
	return ol;
}

// describeEvent returns what an event meant for one node.
function describeEvent(event, name) {
	const what = ['joined', 'removed', 'suspected'].find((change) => event[change]?.includes(name)) ?? event.kind;
	const why = event.evidence?.find((e) => e.name === name)?.why || event.why;
	return [what, event.to && event.top ? `in epoch ${event.to}` : '', why ? `(${why})` : ''].filter(Boolean).join(' ');
}

function element(tag, text) {
	const e = document.createElement(tag);
	e.textContent = text;
	return e;
}
