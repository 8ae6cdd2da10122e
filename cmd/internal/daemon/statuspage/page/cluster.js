// This module holds the page's model of the cluster: the newest view document and the state of each node.

const natural = new Intl.Collator('en', { numeric: true }).compare;

export class Cluster {
	about = null; // the newest document, which may list only the members that changed
	nodes = new Map(); // name -> {name, group, state}, where state is a key of looks; the layout adds x and y
	names = new Map(); // group number -> group name

	// update applies a document and returns the nodes whose state changed. It returns null if the set of nodes changed,
	// in which case the layout must be recomputed.
	update(document) {
		this.about = document;
		const changed = [];
		const listed = document.changes ? this.nodes : new Map();
		let needsLayout = false;
		for (const member of document.members) {
			const { name, group } = member;
			const state = member.state === 'alive' && member.degraded ? 'degraded' : member.state;
			let node = this.nodes.get(name);
			if (!node || node.group !== group) {
				node = { name, group, state };
				needsLayout = true;
			} else if (node.state !== state) {
				node.state = state;
				changed.push(node);
			}
			listed.set(name, node);
		}
		needsLayout ||= listed.size !== this.nodes.size;
		this.nodes = listed;
		return needsLayout ? null : changed;
	}

	// counts returns the number of nodes that are drawn in each way.
	counts() {
		const { counts, findings } = this.about;
		const named = new Set(findings?.flatMap((f) => f.nodes ?? []));
		const degraded = [...named].filter((name) => this.nodes.get(name)?.state === 'degraded').length;
		return { ...counts, alive: counts.alive - degraded, degraded };
	}

	// blocks returns the non-empty groups sorted by number, each with its nodes sorted by name.
	blocks() {
		const blocks = new Map();
		for (const node of this.nodes.values()) {
			if (!blocks.has(node.group)) blocks.set(node.group, []);
			blocks.get(node.group).push(node);
		}
		return [...blocks].sort(([a], [b]) => a - b).map(([group, nodes]) => ({
			name: this.groupName(group),
			nodes: nodes.sort((a, b) => natural(a.name, b.name)),
		}));
	}

	groupName(group) {
		return this.names.get(group) || `group${group}`;
	}
}
