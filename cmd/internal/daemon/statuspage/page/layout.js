// This module computes the position of each square. Lengths are in device pixels, so that edges are sharp.

const largest = 240; // the maximum side of a square, in CSS pixels
const smallest = 3; // the minimum side, in device pixels; if the squares still do not fit, the page scrolls

// arrange finds the largest squares with which all blocks fit into room, and sets x and y of each node. It returns
// {side, width, height, labels}. text provides the height of a label and a function that measures its width.
export function arrange(blocks, room, scale, text) {
	const named = fit(blocks, room, scale, text);
	const bare = fit(blocks, room, scale, { height: 0, width: () => 0 });
	const grid = named.side >= 0.75 * bare.side ? named : bare; // labels may shrink the squares by a quarter
	const labels = [];
	blocks.forEach((block, i) => {
		const at = grid.blocks[i];
		if (grid.label) labels.push({ name: block.name, x: at.x, y: at.y });
		block.nodes.forEach((node, n) => {
			node.x = at.x + (n % grid.columns) * grid.side;
			node.y = at.y + grid.label + Math.floor(n / grid.columns) * grid.side;
		});
	});
	return { side: grid.side, width: grid.width, height: grid.height, labels };
}

function fit(blocks, room, scale, text) {
	const sizes = blocks.map((b) => b.nodes.length);
	const widest = Math.max(...blocks.map((b) => text.width(b.name)));
	const all = sizes.reduce((sum, n) => sum + n);
	const start = Math.min(largest * scale, Math.floor(Math.sqrt((room.width * room.height) / all)));
	let best = { worth: 0 };
	for (const { columns, merit } of shapesOf(Math.max(...sizes), blocks.length)) {
		for (let side = start; side >= smallest && side * merit > best.worth; side--) {
			if (columns * side < widest) break;
			const grid = lay(sizes, side, columns, room.width, scale, text.height);
			if (grid.width <= room.width && grid.height <= room.height) best = { ...grid, worth: side * merit };
		}
	}
	return best.worth ? best : lay(sizes, smallest, Math.ceil(Math.sqrt(sizes[0])), room.width, scale, 0);
}

// shapesOf returns the possible column counts of a block, best first. The merit of a shape is at most 1. It is reduced
// for empty cells in the last row and, if there are several blocks, for a shape that is far from square.
function shapesOf(nodes, blocks) {
	return Array.from({ length: nodes }, (_, i) => {
		const columns = i + 1;
		const rows = Math.ceil(nodes / columns);
		const empty = (3 * (columns * rows - nodes)) / nodes;
		const slant = blocks > 1 ? Math.abs(Math.log(columns / rows)) : 0;
		return { columns, merit: 1 / (1 + empty + 0.2 * slant) };
	}).sort((a, b) => b.merit - a.merit);
}

// lay positions the blocks in rows. If there are several rows, the blocks are spread over the full width.
function lay(sizes, side, columns, width, scale, label) {
	const gap = Math.round(Math.min(24 * scale, Math.max(5 * scale, 0.4 * side)));
	const block = columns * side;
	const most = Math.max(1, Math.floor((width + gap) / (block + gap)));
	const across = Math.ceil(sizes.length / Math.ceil(sizes.length / most)); // balance the lengths of the rows
	const step = across > 1 && sizes.length > across ? (width - block) / (across - 1) : block + gap;
	const blocks = [];
	let y = 0;
	for (let first = 0; first < sizes.length; first += across) {
		const row = sizes.slice(first, first + across);
		row.forEach((_, i) => blocks.push({ x: Math.round(i * step), y }));
		y += label + Math.ceil(Math.max(...row) / columns) * side + gap;
	}
	return { side, columns, label, blocks, width: Math.round((across - 1) * step) + block, height: y - gap };
}
