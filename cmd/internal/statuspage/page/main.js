// Puts the page together: the stream of changes goes into the cluster, and from there onto the page.

import { Cluster } from './cluster.js';
import { Selection } from './selection.js';
import { Squares } from './squares.js';
import { ask, watch } from './stream.js';
import { headline, latest, legend } from './words.js';

const cluster = new Cluster();
const squares = new Squares(document.querySelector('canvas'));
const selection = new Selection(cluster, squares);
const count = legend((state) => {
	squares.only = state;
	squares.paint();
});
let room = { width: 0, height: 0 }; // for the picture
let version; // of this page
let heard = new Date();

// begin asks for what the stream does not tell: the names of groups, and whether the daemon has another version of this
// page by now, as after an upgrade.
async function begin(signal) {
	const [page, tree] = await Promise.all([ask('./', signal), ask('v1/tree', signal)]);
	const tag = page.headers.get('ETag');
	if (version && tag !== version) location.reload();
	version = tag;
	const { groups } = await tree.json();
	cluster.names = new Map(groups.map((g) => [g.group, g.name]));
}

function take(document) {
	heard = new Date();
	const changed = cluster.take(document);
	headline(document);
	count(document.counts);
	if (!changed) {
		arrange();
	} else if (changed.length) {
		squares.draw(changed);
		latest(changed);
	}
	if (!changed || changed.includes(selection.node)) selection.tell();
}

// arrange is for other nodes, or another window.
function arrange() {
	if (!cluster.nodes.size) return;
	squares.show(cluster.blocks(), room);
	selection.show();
}

watch(begin, take, (refusal) => headline(cluster.about, { heard, refusal }));
new ResizeObserver(([{ contentRect }]) => {
	room = contentRect;
	arrange();
}).observe(document.querySelector('main'));
matchMedia('(prefers-color-scheme: dark)').addEventListener('change', () => squares.paint());
