// @ts-check
// Computes the directions in which members lie from their network coordinates, so that the map shows
// the members of one site side by side. Independent of the document.

/** Below this distance in milliseconds, the noise of the measurements decides a direction. */
export const FAR_MS = 5;

/**
 * @param {number[]} one
 * @param {number[]} other
 */
const dot = (one, other) => one.reduce((sum, value, axis) => sum + value * other[axis], 0);

/**
 * Returns the axis along which the vectors differ most, by power iteration. It begins with the
 * first vector, so the axis keeps its sense between calls.
 * @param {number[][]} vectors
 * @returns {number[]}
 */
function mainAxis(vectors) {
  let axis = vectors.find((vector) => dot(vector, vector) > 1e-12) ?? vectors[0];
  for (let round = 0; round < 20; round += 1) {
    const weights = vectors.map((vector) => dot(vector, axis));
    const sum = axis.map((_, part) => vectors.reduce((total, vector, place) => total + weights[place] * vector[part], 0));
    const length = Math.hypot(...sum) || 1;
    axis = sum.map((value) => value / length);
  }
  return axis;
}

/**
 * Returns the angle of each member that is far from this agent.
 * @param {Record<string, {vector: number[]}>} coordinates
 * @param {string} own
 * @returns {Map<string, number>}
 */
export function bearingsOf(coordinates, own) {
  const all = new Map(Object.entries(coordinates));
  const here = all.get(own)?.vector;
  if (here === undefined) return new Map();
  const far = [...all].map(([name, { vector }]) => ({ name, way: vector.map((value, axis) => value - here[axis]) }))
    .filter(({ way }) => Math.hypot(...way) * 1000 >= FAR_MS);
  if (far.length === 0) return new Map();
  const first = mainAxis(far.map(({ way }) => way));
  const second = mainAxis(far.map(({ way }) => way.map((value, axis) => value - dot(way, first) * first[axis])));
  return new Map(far.map(({ name, way }) => [name, Math.atan2(dot(way, second), dot(way, first))]));
}
