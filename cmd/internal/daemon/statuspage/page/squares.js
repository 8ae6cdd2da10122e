// This module draws the squares on a canvas. It redraws everything after a layout change, and otherwise only the
// squares whose state changed.

import { arrange } from './layout.js';
import { looks } from './states.js';

const font = 'system-ui, sans-serif';

export class Squares {
	constructor(canvas) {
		this.canvas = canvas;
		this.pen = canvas.getContext('2d');
		this.only = null; // if set, the nodes in all other states are faded
		this.nodes = [];
	}

	// show lays out and draws the blocks. room is the available space in CSS pixels.
	show(blocks, room) {
		const scale = (this.scale = window.devicePixelRatio || 1);
		this.nodes = blocks.flatMap((b) => b.nodes);
		const size = Math.round(Math.max(11, 0.65 * parseFloat(getComputedStyle(this.canvas).fontSize)) * scale);
		this.label = `${size}px ${font}`;
		this.pen.font = this.label;
		const text = { height: Math.round(1.5 * size), width: (name) => this.pen.measureText(name).width };
		const pixels = { width: Math.floor(room.width * scale), height: Math.floor(room.height * scale) };
		this.grid = arrange(blocks, pixels, scale, text);
		this.side = this.grid.side - (this.grid.side < 6 ? 0 : Math.max(1, Math.round(this.grid.side / 16)));
		this.canvas.width = this.grid.width;
		this.canvas.height = this.grid.height;
		this.canvas.style.width = `${this.grid.width / scale}px`;
		this.canvas.style.height = `${this.grid.height / scale}px`;
		this.paint();
	}

	// paint draws everything, in the colors of the page's style.
	paint() {
		if (!this.grid) return;
		const style = getComputedStyle(document.documentElement);
		const color = (name) => style.getPropertyValue(`--${name}`).trim();
		this.colors = Object.fromEntries(Object.keys(looks).map((state) => [state, color(state)]));
		this.marks = Object.fromEntries(Object.keys(looks).map((state) => [state, JSON.parse(color(`${state}-mark`))]));
		this.pen.fillStyle = color('ground');
		this.pen.fillRect(0, 0, this.canvas.width, this.canvas.height);
		this.pen.fillStyle = color('quiet');
		this.pen.font = this.label;
		this.pen.textBaseline = 'top';
		this.pen.textAlign = 'left';
		for (const { name, x, y } of this.grid.labels) this.pen.fillText(name, x, y);
		this.ground = color('ground');
		this.draw(this.nodes);
	}

	draw(nodes) {
		const { pen, scale, side } = this;
		const written = side >= 72 * scale;
		const marked = side >= 8 * scale; // a mark is unreadable in smaller squares
		for (const [state, color] of Object.entries(this.colors)) {
			const alike = nodes.filter((n) => n.state === state);
			const meant = !this.only || this.only === state;
			pen.fillStyle = meant ? color : pale(color, this.ground);
			for (const { x, y } of alike) pen.fillRect(x, y, side, side);
			if (!marked || !(written || meant)) continue;
			pen.fillStyle = ink(pen.fillStyle);
			for (const { name, x, y } of alike) {
				if (written) this.write(name, state, x + side / 2, y + side / 2, side);
				else this.mark(this.marks[state], x + side / 2, y + side / 2, side);
			}
		}
	}

	// mark draws the symbol of a state, for users who cannot distinguish the colors.
	mark(text, x, y, side) {
		if (!text) return;
		const { pen } = this;
		pen.textAlign = 'center';
		pen.textBaseline = 'middle';
		pen.font = `700 ${Math.round(side * 0.8)}px ${font}`;
		pen.fillText(text, x, y, side);
	}

	// write draws a node's name and state, centered on x and y.
	write(name, state, x, y, side) {
		const { pen } = this;
		pen.textAlign = 'center';
		pen.textBaseline = 'middle';
		pen.font = `600 ${side * 0.17}px ${font}`;
		pen.fillText(name, x, y - side * 0.1, side * 0.9);
		pen.font = `${side * 0.14}px ${font}`;
		pen.fillText(state, x, y + side * 0.12, side * 0.9);
	}

	// at returns the node at a position, given in CSS pixels relative to the canvas.
	at(left, top) {
		const { scale, grid } = this;
		const [x, y] = [left * scale, top * scale];
		return this.nodes.find((n) => x >= n.x && x < n.x + grid.side && y >= n.y && y < n.y + grid.side);
	}

	// neighbor returns the nearest node in a direction, preferring nodes in a straight line.
	neighbor(node, right, down) {
		let best = node;
		let least = Infinity;
		for (const n of this.nodes) {
			const ahead = (n.x - node.x) * right + (n.y - node.y) * down;
			const aside = Math.abs((n.x - node.x) * down) + Math.abs((n.y - node.y) * right);
			if (ahead > 0 && ahead + 3 * aside < least) {
				least = ahead + 3 * aside;
				best = n;
			}
		}
		return best;
	}

	// box returns the position and size of a node's square, in CSS pixels relative to the canvas.
	box({ x, y }) {
		const { scale, side } = this;
		return { left: x / scale, top: y / scale, side: side / scale };
	}
}

const parts = (color) => [1, 3, 5].map((i) => parseInt(color.slice(i, i + 2), 16)); // the components of #rrggbb

// ink returns black or white, whichever is more readable on a color.
function ink(color) {
	const [r, g, b] = parts(color);
	return 0.3 * r + 0.59 * g + 0.11 * b > 140 ? '#000000' : '#ffffff';
}

// pale blends a color into the background.
function pale(color, ground) {
	const [from, to] = [parts(ground), parts(color)];
	return `rgb(${from.map((v, i) => v + 0.2 * (to[i] - v)).join(' ')})`;
}
