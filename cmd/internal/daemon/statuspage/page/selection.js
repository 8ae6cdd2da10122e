// This module lets the user select one node, with the mouse, the arrow keys or the search field.

import { describe } from './node.js';

const arrows = { ArrowRight: [1, 0], ArrowLeft: [-1, 0], ArrowDown: [0, 1], ArrowUp: [0, -1] };
const pause = 150; // ms to wait before fetching details, so that moving with the arrow keys sends few requests

export class Selection {
	node = null;
	asking = new AbortController();

	constructor(cluster, squares) {
		this.cluster = cluster;
		this.squares = squares;
		this.mark = document.getElementById('mark');
		this.section = document.getElementById('node');
		const { canvas } = squares;
		canvas.addEventListener('click', (e) => {
			const node = squares.at(e.offsetX, e.offsetY);
			this.select(node === this.node ? null : node);
		});
		canvas.addEventListener('mousemove', (e) => {
			const node = squares.at(e.offsetX, e.offsetY);
			canvas.title = node ? `${node.name} ${node.state}` : '';
		});
		canvas.addEventListener('keydown', (e) => {
			if (!arrows[e.key]) return;
			e.preventDefault();
			this.select(this.node ? squares.neighbor(this.node, ...arrows[e.key]) : squares.nodes[0]);
		});
		document.addEventListener('keydown', (e) => e.key === 'Escape' && this.select(null));
		this.search(document.getElementById('search'));
	}

	// search selects the best match among the nodes whose name contains the text. Enter selects the next match.
	search(form) {
		const [input, output] = [form.querySelector('input'), form.querySelector('output')];
		let found = [];
		input.addEventListener('input', () => {
			const text = input.value.trim().toLowerCase();
			const rank = (n) => (n.name.toLowerCase() === text ? 0 : n.name.toLowerCase().startsWith(text) ? 1 : 2);
			found = text ? this.squares.nodes.filter((n) => n.name.toLowerCase().includes(text)) : [];
			found.sort((a, b) => rank(a) - rank(b));
			output.textContent = text ? `${found.length || 'none'} found` : '';
			this.select(found[0]);
		});
		form.addEventListener('submit', (e) => {
			e.preventDefault();
			if (found.length) this.select(found[(found.indexOf(this.node) + 1) % found.length]);
		});
	}

	select(node) {
		this.node = node ?? null;
		this.show();
		this.loadDetails();
	}

	// show moves the selection frame to the current position of the selected node.
	show() {
		this.node = this.cluster.nodes.get(this.node?.name) ?? null;
		this.mark.hidden = this.section.hidden = !this.node;
		if (!this.node) return;
		const { canvas } = this.squares;
		const { left, top, side } = this.squares.box(this.node);
		const box = { left: canvas.offsetLeft + left, top: canvas.offsetTop + top, width: side, height: side };
		for (const [edge, length] of Object.entries(box)) this.mark.style[edge] = `${length}px`;
		this.section.classList.toggle('left', left > canvas.clientWidth / 2);
		this.mark.scrollIntoView({ block: 'nearest' });
	}

	// loadDetails fetches the details of the selected node, and cancels any earlier request.
	loadDetails() {
		this.asking.abort();
		this.asking = new AbortController();
		if (!this.node) return;
		const { signal } = this.asking;
		setTimeout(() => {
			if (!signal.aborted) describe(this.section, this.node, this.cluster.groupName(this.node.group), signal);
		}, pause);
	}
}
