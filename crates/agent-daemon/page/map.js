// The map: this agent in the centre, the other members around it at the logarithm of their
// round-trip time.

import { CONDITIONS } from './condition.js';
import { byId, drawing, element, mark, setAttribute, setText } from './dom.js';
import { fittingLabels, HEIGHT, placeOf, Scale, UNKNOWN_RADIUS, WIDTH } from './places.js';
import { shapeOf, sizeFor } from './shapes.js';
import { linkWords, milliseconds, shorten, spell, statusOf } from './text.js';

/** The most members that get labels. With more of them the labels would overlap. */
const MAX_LABELS = 40;
const LABEL_LETTERS = 16;
/** The distance within which the pointer selects a member, in units of the drawing. */
const REACH = 14;

export class NetworkMap {
  #frame = byId('map-frame');
  #scale = new Scale();
  #nodes = new Map();
  #members = new Map();
  #bearings = new Map();
  #made = 0;
  #size = 1;
  /** The size of a pixel in units of the drawing. */
  #zoom = 1;
  #own = null;
  #active = null;
  #rings = drawing('g', { class: 'rings', 'aria-hidden': 'true' });
  #ringNames = drawing('g', { class: 'ring-names', 'aria-hidden': 'true' });
  #links = drawing('g', { 'aria-hidden': 'true' });
  #marks = drawing('g', { role: 'presentation' });
  #labels = drawing('g', { class: 'labels', 'aria-hidden': 'true' });
  #halo = drawing('circle', { class: 'halo', r: 10, visibility: 'hidden' });
  #tip = element('div', { class: 'tip', hidden: true, 'aria-hidden': 'true' });
  #svg;
  #onSelect;

  constructor({ onSelect }) {
    this.#onSelect = onSelect;
    const centre = drawing('path', { class: 'centre', d: 'M0-7L7 0L0 7L-7 0Z' });
    this.#svg = drawing('svg', {
      viewBox: `${-WIDTH / 2} ${-HEIGHT / 2} ${WIDTH} ${HEIGHT}`, tabindex: 0, role: 'listbox',
      'aria-label': 'Members by round-trip time from this agent; use the arrow keys to move between them',
    }, this.#rings, this.#links, centre, this.#marks, this.#ringNames, this.#labels, this.#halo);
    this.#frame.prepend(this.#svg, this.#tip);
    byId('map-legend').append(...[...CONDITIONS.filter((condition) => condition !== 'alive'), 'degraded'].map((state) => element('li', {}, mark(state), state)));
    this.#drawRings();
    this.#listen();
  }

  /** Draws all members. */
  rebuild(members, own) {
    this.#members = members;
    this.#own = own;
    this.#fit([...members.values()]);
    for (const name of this.#nodes.keys()) if (!this.#isShown(name)) this.#remove(name);
    for (const name of members.keys()) this.#draw(name);
    this.#settle();
  }

  /** Sets the directions of the members that are far away, and redraws all. */
  turn(bearings) {
    this.#bearings = bearings;
    for (const node of this.#nodes.values()) node.member = null;
    this.rebuild(this.#members, this.#own);
  }

  /** Redraws the members that changed. */
  update(changed) {
    const present = [...changed].flatMap((name) => this.#members.get(name) ?? []);
    if (this.#fit(present)) return this.rebuild(this.#members, this.#own);
    for (const name of changed) {
      if (this.#isShown(name)) this.#draw(name);
      else this.#remove(name);
    }
    this.#settle();
  }

  /**
   * Adapts the rings and the size of the symbols. Returns `true` if all members must be redrawn.
   */
  #fit(members) {
    const size = sizeFor(this.#members.size) * this.#zoom;
    const isSame = !this.#scale.widen(members.map((member) => member.rtt_ms)) && size === this.#size;
    this.#size = size;
    if (!isSame) this.#drawRings();
    return !isSame;
  }

  /** Keeps labels and symbols at the same size on the screen, however large the map is. */
  #resize({ width, height }) {
    if (width === 0 || height === 0) return;
    this.#zoom = Number(Math.max(WIDTH / width, HEIGHT / height).toFixed(2));
    this.#svg.style.setProperty('--zoom', this.#zoom);
    setAttribute(this.#halo, 'r', 10 * this.#zoom);
    this.rebuild(this.#members, this.#own);
  }

  #isShown(name) {
    return this.#members.has(name) && name !== this.#own;
  }

  #draw(name) {
    if (!this.#isShown(name)) return;
    const member = this.#members.get(name);
    const node = this.#nodes.get(name) ?? this.#add(name);
    if (node.member === member) return;
    Object.assign(node, placeOf(this.#scale, member, this.#bearings.get(name)), { member });
    setAttribute(node.node, 'd', shapeOf(member.condition, node.x, node.y, this.#size));
    setAttribute(node.node, 'class', member.condition);
    setAttribute(node.node, 'aria-label', describe(member));
    this.#drawLink(node);
  }

  /** Draws a dashed line to a member if packets to it get lost. */
  #drawLink(node) {
    if (!node.member.degraded) {
      node.link?.remove();
      node.link = null;
      return;
    }
    node.link ??= this.#links.appendChild(drawing('path', { class: 'degraded' }));
    setAttribute(node.link, 'd', `M0 0L${node.x.toFixed(1)} ${node.y.toFixed(1)}`);
  }

  #add(name) {
    this.#made += 1;
    const node = drawing('path', { role: 'option', id: `map-${this.#made}` });
    const made = { node, link: null, label: shorten(spell(name), LABEL_LETTERS), text: null, member: null };
    this.#marks.append(node);
    this.#nodes.set(name, made);
    return made;
  }

  #remove(name) {
    const node = this.#nodes.get(name);
    if (!node) return;
    node.node.remove();
    node.link?.remove();
    this.#nodes.delete(name);
    if (this.#active === name) this.#point(null);
  }

  /** Places the labels and the ring around the active member, once all positions are final. */
  #settle() {
    const isCrowded = this.#nodes.size > MAX_LABELS;
    const fitting = isCrowded ? [] : fittingLabels([...this.#nodes.values()], this.#zoom);
    this.#labels.replaceChildren(...fitting.map(labelOf));
    this.#point(this.#active);
  }

  #drawRings() {
    const rings = this.#scale.rings().map((rtt) => ({ rtt, radius: this.#scale.radius(rtt) }));
    this.#rings.replaceChildren(...rings.map(({ radius }) => drawing('circle', { r: radius })), drawing('circle', { class: 'unknown', r: UNKNOWN_RADIUS }));
    this.#ringNames.replaceChildren(...rings.map(({ rtt, radius }) => drawing('text', { y: radius - 3 }, rtt < 1000 ? `${Number(rtt.toPrecision(1))} ms` : `${rtt / 1000} s`)));
    for (const node of this.#nodes.values()) node.member = null;
  }

  #listen() {
    new ResizeObserver(() => this.#resize(this.#svg.getBoundingClientRect())).observe(this.#frame);
    this.#svg.addEventListener('pointermove', (event) => this.#point(this.#near(event)));
    this.#svg.addEventListener('pointerleave', () => this.#point(null));
    this.#svg.addEventListener('click', (event) => {
      const name = this.#near(event);
      if (name !== null) this.#onSelect(name);
    });
    this.#svg.addEventListener('focus', () => this.#point(this.#active ?? this.#around()[0] ?? null));
    this.#svg.addEventListener('blur', () => this.#point(null));
    this.#svg.addEventListener('keydown', (event) => this.#key(event));
  }

  /** Returns the member nearest to the pointer, or null if none is within reach. */
  #near(event) {
    const point = new DOMPoint(event.clientX, event.clientY).matrixTransform(this.#svg.getScreenCTM().inverse());
    let [nearest, least] = [null, REACH];
    for (const [name, { x, y }] of this.#nodes) {
      const distance = Math.hypot(x - point.x, y - point.y);
      if (distance < least) [nearest, least] = [name, distance];
    }
    return nearest;
  }

  #key(event) {
    const names = this.#around();
    const steps = { ArrowRight: 1, ArrowDown: 1, ArrowLeft: -1, ArrowUp: -1 };
    if ((event.key === 'Enter' || event.key === ' ') && this.#active !== null) {
      event.preventDefault();
      this.#onSelect(this.#active);
    } else if (steps[event.key] !== undefined && names.length > 0) {
      event.preventDefault();
      const place = names.indexOf(this.#active) + steps[event.key];
      this.#point(names[(place + names.length) % names.length]);
    }
  }

  /** Returns the names sorted by angle, the order in which the arrow keys visit them. */
  #around() {
    return [...this.#nodes].sort(([, a], [, b]) => a.angle - b.angle).map(([name]) => name);
  }

  /** Highlights one member and shows its description, or clears the highlight if `name` is null. */
  #point(name) {
    this.#active = name;
    const node = name === null ? undefined : this.#nodes.get(name);
    circle(this.#halo, node);
    setAttribute(this.#svg, 'aria-activedescendant', node ? node.node.id : null);
    this.#tip.hidden = !node;
    if (!node) return;
    setText(this.#tip, describe(node.member));
    const [frame, drawn] = [this.#frame.getBoundingClientRect(), node.node.getBoundingClientRect()];
    const middle = drawn.left + drawn.width / 2 - frame.left;
    this.#tip.style.left = `${Math.min(Math.max(middle, 90), frame.width - 90)}px`;
    this.#tip.style.top = `${drawn.top - frame.top + (node.y > 0 ? -8 : drawn.height + 8)}px`;
    this.#tip.classList.toggle('above', node.y > 0);
  }
}

function circle(ring, node) {
  setAttribute(ring, 'visibility', node ? 'visible' : 'hidden');
  if (node) setAttribute(ring, 'transform', `translate(${node.x.toFixed(1)} ${node.y.toFixed(1)})`);
}

function labelOf({ x, y, label }) {
  return drawing('text', { x: x.toFixed(1), y: y.toFixed(1) }, label);
}

function describe(member) {
  const rtt = member.rtt_ms === null ? 'round-trip time unknown' : milliseconds(member.rtt_ms);
  const link = member.degraded ? `, ${linkWords(member.degraded)}` : '';
  return `${spell(member.name)}: ${statusOf(member)}, ${rtt}${link}`;
}
