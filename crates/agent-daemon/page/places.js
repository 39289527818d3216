// Computes the positions of members and labels on the map. Independent of the document.

/** The size of the drawing. */
export const [WIDTH, HEIGHT] = [480, 352];
export const RADIUS = 162;
const INNER = 26;
/** The radius for members whose round-trip time is unknown. */
export const UNKNOWN_RADIUS = RADIUS + 10;

/**
 * Returns an angle that depends only on the name, so that members stay in place
 * when others come and go.
 */
export function angleOf(name) {
  let hash = 0x811c9dc5;
  for (let place = 0; place < name.length; place += 1) {
    hash = Math.imul(hash ^ name.charCodeAt(place), 0x01000193);
  }
  hash ^= hash >>> 16;
  hash = Math.imul(hash, 0x85ebca6b);
  hash ^= hash >>> 13;
  hash = Math.imul(hash, 0xc2b2ae35);
  hash ^= hash >>> 16;
  return ((hash >>> 0) / 2 ** 32) * 2 * Math.PI;
}

/**
 * The powers of ten, in milliseconds, that the map spans. The range only grows, so
 * that members do not jump.
 */
export class Scale {
  low = -1;
  high = 0;

  /** Extends the range to include these round-trip times. Returns `true` if it changed. */
  widen(rtts) {
    const [low, high] = [this.low, this.high];
    for (const rtt of rtts) {
      if (rtt === null || rtt <= 0) continue;
      this.low = Math.max(-3, Math.min(this.low, Math.floor(Math.log10(rtt))));
      this.high = Math.min(5, Math.max(this.high, Math.ceil(Math.log10(rtt))));
    }
    return low !== this.low || high !== this.high;
  }

  radius(rtt) {
    if (rtt === null) return UNKNOWN_RADIUS;
    const share = (Math.log10(Math.max(rtt, 1e-3)) - this.low) / (this.high - this.low);
    return INNER + (RADIUS - INNER) * Math.min(Math.max(share, 0), 1);
  }

  /** Returns the round-trip times that have a ring. */
  rings() {
    return Array.from({ length: this.high - this.low + 1 }, (_, step) => 10 ** (this.low + step));
  }
}

/** The share of the circle over which the members of one site are spread, so that they do not cover each other. */
const SPREAD = 0.1;

/** Returns the position of a member on the map. Only a member that is far away has a bearing. */
export function placeOf(scale, member, bearing) {
  const [byName, radius] = [angleOf(member.name), scale.radius(member.rtt_ms)];
  const angle = bearing === undefined ? byName : (bearing + (byName - Math.PI) * SPREAD + 2 * Math.PI) % (2 * Math.PI);
  return { angle, x: radius * Math.cos(angle), y: radius * Math.sin(angle) };
}

/**
 * Places each label on a side of its node where it covers no member and no other label. Labels
 * without such a side are left out. `zoom` is the size of a pixel in units of the drawing.
 */
export function fittingLabels(nodes, zoom) {
  const [half, gap, height] = [5 * zoom, 9 * zoom, 13 * zoom];
  const taken = [{ x: 0, y: 0 }, ...nodes].map(({ x, y }) => ({ left: x - half, right: x + half, top: y - half, bottom: y + half }));
  const isFree = (box) => taken.every((other) => box.right < other.left || other.right < box.left || box.bottom < other.top || other.bottom < box.top);
  return nodes.flatMap(({ x, y, label }) => {
    const width = label.length * 7 * zoom;
    const [across, up] = [(x < 0 ? -1 : 1) * (gap + width / 2), gap + height / 2];
    const boxes = [[x + across, y], [x, y - up], [x, y + up], [x - across, y]].map(([x, y]) => ({ x, y, left: x - width / 2, right: x + width / 2, top: y - height / 2, bottom: y + height / 2 }));
    const box = boxes.find((it) => it.left >= -WIDTH / 2 && it.right <= WIDTH / 2 && Math.abs(it.y) + height / 2 <= HEIGHT / 2 && isFree(it));
    if (box === undefined) return [];
    taken.push(box);
    return [{ x: box.x, y: box.y, label }];
  });
}
