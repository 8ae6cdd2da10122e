// The picture itself, on a canvas: all of it when it has to be arranged anew, else only the squares that changed.

import { arrange } from './places.js';
import { states } from './states.js';

const font = 'system-ui, sans-serif';

export class Squares {
	constructor(canvas) {
		this.canvas = canvas;
		this.pen = canvas.getContext('2d');
		this.only = null; // a state: the others are pale
		this.nodes = [];
	}

	// show arranges the blocks in the room that the page has for them, in pixels of the page.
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

	// paint draws everything, in the colours of the page's style.
	paint() {
		if (!this.grid) return;
		const style = getComputedStyle(document.documentElement);
		const colour = (name) => style.getPropertyValue(`--${name}`).trim();
		this.colours = Object.fromEntries(Object.keys(states).map((state) => [state, colour(state)]));
		this.marks = Object.fromEntries(Object.keys(states).map((state) => [state, JSON.parse(colour(`${state}-mark`))]));
		this.pen.fillStyle = colour('ground');
		this.pen.fillRect(0, 0, this.canvas.width, this.canvas.height);
		this.pen.fillStyle = colour('quiet');
		this.pen.font = this.label;
		this.pen.textBaseline = 'top';
		this.pen.textAlign = 'left';
		for (const { name, x, y } of this.grid.labels) this.pen.fillText(name, x, y);
		this.ground = colour('ground');
		this.draw(this.nodes);
	}

	draw(nodes) {
		const { pen, scale, side } = this;
		const written = side >= 72 * scale;
		const marked = side >= 8 * scale; // in smaller squares nobody could read it
		for (const [state, colour] of Object.entries(this.colours)) {
			const alike = nodes.filter((n) => n.state === state);
			const meant = !this.only || this.only === state;
			pen.fillStyle = meant ? colour : pale(colour, this.ground);
			for (const { x, y } of alike) pen.fillRect(x, y, side, side);
			if (!marked || !(written || meant)) continue;
			pen.fillStyle = ink(pen.fillStyle);
			for (const { name, x, y } of alike) {
				if (written) this.write(name, state, x + side / 2, y + side / 2, side);
				else this.mark(this.marks[state], x + side / 2, y + side / 2, side);
			}
		}
	}

	// mark tells a state to who sees no colours.
	mark(text, x, y, side) {
		if (!text) return;
		const { pen } = this;
		pen.textAlign = 'center';
		pen.textBaseline = 'middle';
		pen.font = `700 ${Math.round(side * 0.8)}px ${font}`;
		pen.fillText(text, x, y, side);
	}

	// write puts a node's name and state into its square, around the middle.
	write(name, state, x, y, side) {
		const { pen } = this;
		pen.textAlign = 'center';
		pen.textBaseline = 'middle';
		pen.font = `600 ${side * 0.17}px ${font}`;
		pen.fillText(name, x, y - side * 0.1, side * 0.9);
		pen.font = `${side * 0.14}px ${font}`;
		pen.fillText(state, x, y + side * 0.12, side * 0.9);
	}

	// at finds the node at a place of the page, relative to the canvas.
	at(left, top) {
		const { scale, grid } = this;
		const [x, y] = [left * scale, top * scale];
		return this.nodes.find((n) => x >= n.x && x < n.x + grid.side && y >= n.y && y < n.y + grid.side);
	}

	// beside finds the next node in a direction: the nearest, where straight on counts for more.
	beside(node, right, down) {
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

	// box is where a node is on the page, relative to the canvas.
	box({ x, y }) {
		const { scale, side } = this;
		return { left: x / scale, top: y / scale, side: side / scale };
	}
}

const parts = (colour) => [1, 3, 5].map((i) => parseInt(colour.slice(i, i + 2), 16)); // of #rrggbb

// ink is black or white, whichever is read better on a colour.
function ink(colour) {
	const [r, g, b] = parts(colour);
	return 0.3 * r + 0.59 * g + 0.11 * b > 140 ? '#000000' : '#ffffff';
}

// pale is a colour that is hardly there.
function pale(colour, ground) {
	const [from, to] = [parts(ground), parts(colour)];
	return `rgb(${from.map((v, i) => v + 0.2 * (to[i] - v)).join(' ')})`;
}
