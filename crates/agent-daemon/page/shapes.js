// The symbols of the states on the map. Their paths have absolute positions, because thousands of
// transforms are slow.

const CROSS = [[-1.1, -0.6], [0.5, -0.5], [0.6, 0.6], [0.6, -0.6], [0.5, 0.5], [-0.6, 0.6], [0.6, 0.6], [-0.5, 0.5], [-0.6, -0.6], [-0.6, 0.6], [-0.5, -0.5], [0.6, -0.6]];
const TRIANGLE = [[0, -1.3], [1.3, 2.3], [-2.6, 0]];
const INVERTED_TRIANGLE = TRIANGLE.map(([x, y]) => [x, -y]);
const SQUARE = [[-1, -1], [2, 0], [0, 2], [-2, 0]];
/** Half the width of a symbol when there are few members. */
const HALF = 5;

/** Returns the relative size of the symbols for this number of members. */
export function sizeFor(members) {
  return [[60, 1], [250, 0.8], [1000, 0.6]].find(([most]) => members <= most)?.[1] ?? 0.4;
}

/** Returns the path of a state's symbol at this position. */
export function shapeOf(state, x, y, size) {
  const half = HALF * size;
  const from = `M${x.toFixed(1)} ${y.toFixed(1)}`;
  if (state === 'critical') return from + polygon(SQUARE, half);
  if (state === 'warning') return from + polygon(TRIANGLE, half);
  if (state === 'suspect') return from + polygon(INVERTED_TRIANGLE, half);
  if (state === 'dead') return from + polygon(CROSS, half);
  return `${from}m${-half} 0a${half} ${half} 0 1 0 ${2 * half} 0a${half} ${half} 0 1 0 ${-2 * half} 0z`;
}

/** Returns a closed path of relative steps. */
function polygon(steps, half) {
  return `${steps.map(([x, y], index) => `${index === 0 ? 'm' : 'l'}${(x * half).toFixed(2)} ${(y * half).toFixed(2)}`).join('')}z`;
}
