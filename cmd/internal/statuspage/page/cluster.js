// What is known of the cluster: the newest document, and its nodes.

const natural = new Intl.Collator('en', { numeric: true }).compare;

export class Cluster {
	about = null; // the newest document; its members are those told last
	nodes = new Map(); // by name: {name, group, state}, to which the picture adds a place
	names = new Map(); // of groups, by number

	// take gives the nodes that fare otherwise than before; null: others are there, so all have to find a place anew.
	take(document) {
		this.about = document;
		const changed = [];
		const listed = document.changes ? this.nodes : new Map();
		let others = false;
		for (const { name, group, state } of document.members) {
			let node = this.nodes.get(name);
			if (!node || node.group !== group) {
				node = { name, group, state };
				others = true;
			} else if (node.state !== state) {
				node.state = state;
				changed.push(node);
			}
			listed.set(name, node);
		}
		others ||= listed.size !== this.nodes.size;
		this.nodes = listed;
		return others ? null : changed;
	}

	// blocks are the groups that have nodes, in the order of their numbers, and the nodes of each by name.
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
