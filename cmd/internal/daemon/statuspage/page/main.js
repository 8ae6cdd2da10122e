// This is the page's entry point. It feeds the API's stream of changes into the model, and redraws from the model.

import { Cluster } from './cluster.js';
import { Selection } from './selection.js';
import { Squares } from './squares.js';
import { ask, watch } from './stream.js';
import { headline, latest, legend, listFindings } from './header.js';

const cluster = new Cluster();
const squares = new Squares(document.querySelector('canvas'));
const selection = new Selection(cluster, squares);
const count = legend((state) => {
	squares.only = state;
	squares.paint();
});
let room = { width: 0, height: 0 }; // the space available for the canvas
let version; // the ETag of this page
let lastUpdate = new Date();

// begin runs before each connection to the stream. It fetches the group names, which the stream lacks, and reloads the
// page if an upgrade of the daemon has changed it.
async function begin(signal) {
	const [page, tree] = await Promise.all([ask('./', signal), ask('v1/tree', signal)]);
	const tag = page.headers.get('ETag');
	if (version && tag !== version) location.reload();
	version = tag;
	const { groups } = await tree.json();
	cluster.names = new Map(groups.map((g) => [g.group, g.name]));
}

function take(document) {
	lastUpdate = new Date();
	const areFindingsNew = JSON.stringify(document.findings) !== JSON.stringify(cluster.about?.findings);
	const changed = cluster.update(document);
	headline(document, null, document.unanswered_groups?.map((group) => cluster.groupName(group)));
	count(cluster.counts());
	listFindings(document);
	if (!changed) {
		arrange();
	} else if (changed.length) {
		squares.draw(changed);
		latest(changed);
	}
	if (!changed || areFindingsNew || changed.includes(selection.node)) selection.loadDetails();
}

// arrange recomputes the layout after the set of nodes or the size of the window has changed.
function arrange() {
	if (!cluster.nodes.size) return;
	squares.show(cluster.blocks(), room);
	selection.show();
}

watch(begin, take, (refusal) => headline(cluster.about, { lastUpdate, refusal }));
new ResizeObserver(([{ contentRect }]) => {
	room = contentRect;
	arrange();
}).observe(document.querySelector('main'));
matchMedia('(prefers-color-scheme: dark)').addEventListener('change', () => squares.paint());
