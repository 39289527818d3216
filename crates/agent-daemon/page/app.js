// Connects the parts of the page: events go to the model, and changes go to the
// views a few times a second.

import { readAddress, writeAddress } from './address.js';
import { showAlone } from './alone.js';
import { Announcer } from './announce.js';
import { getJson } from './api.js';
import { Detail } from './detail.js';
import { byId } from './dom.js';
import { Feed } from './feed.js';
import { Filters } from './filters.js';
import { Header } from './header.js';
import { Health } from './health.js';
import { Model } from './model.js';
import { paced } from './pace.js';
import { Table } from './table.js';
import { spell } from './text.js';
import { Timeline } from './timeline.js';
import { Views } from './views.js';
import { Workload } from './workload.js';

const model = new Model();
const health = new Health(model, () => showSoon());
const now = () => model.now();
const wanted = readAddress();
const small = matchMedia('(max-width: 1199px)');

const header = new Header({ onRetry: () => feed.connect() });
const filters = new Filters({
  onStates: (states) => arrangeMembers({ states }),
  onQuery: (query) => arrangeMembers({ query }),
});
const table = new Table({ onSelect: open, onSort: sortBy, now });
const timeline = new Timeline({ onSelect: open, onOnly: (only) => select(wanted.selected, only), now });
const workload = new Workload(health);
const detail = new Detail({ onClose: close, now, workload: workload.node });
const announcer = new Announcer();
const feed = new Feed(take, enter, () => model.mark('restarted', 'noticed that the agent restarted; earlier events remain only in this browser tab'));
const views = new Views(wanted, { model, health, onChange: changeAddress });

/** Schedules a redraw of whatever changed. */
const showSoon = paced(() => requestAnimationFrame(show));
const showTimeline = paced(() => timeline.render(model.entries));
/** The element that had the focus before the details of a member were opened. */
let openedFrom = null;

function take(kind, data) {
  const isWhole = model.apply(kind, data);
  if (kind === 'snapshot') void fetchRest();
  if (kind === 'status') health.takeStatus();
  showSoon();
  return isWhole;
}

function show() {
  const changed = model.take();
  if (changed.self) showSelf();
  if (changed.everything) showEverything();
  else if (changed.names.size > 0 || changed.rtts) showSome(changed);
  if (changed.names.has(wanted.selected) || changed.decisions.some(isAboutSelected)) detail.refresh();
  if (changed.entries) showTimeline();
  if (changed.health || changed.status) {
    header.showHealth(health.report());
    workload.update();
  }
  views.update(changed);
  announcer.announce(changed.decisions);
}

function showSelf() {
  header.showSelf(model.self);
  showTitle();
  table.setOwn(model.self.name);
  showAlone(model.members, model.self);
}

function showTitle() {
  const parts = [views.name === 'overview' ? null : views.name, model.self && spell(model.self.name), 'mingle'];
  document.title = parts.filter((part) => part !== null).join(' – ');
}

function showEverything() {
  showCounts();
  table.rebuild(model.members, wanted.sort, wanted, model.members.size);
  if (wanted.selected !== null) detail.show(wanted.selected, model.members.get(wanted.selected));
}

/** Returns `true` if a conflict or an attempt to reconnect concerns the selected member. */
function isAboutSelected({ conflict, reconnect }) {
  const member = model.members.get(wanted.selected);
  return member !== undefined && (conflict?.name === member.name || reconnect?.to === member.address);
}

function showSome({ names, rtts }) {
  showCounts();
  // Round-trip times change in all rows at once. Sort the table again only if it is sorted by them.
  if (rtts && wanted.sort.column === 'rtt') table.rebuild(model.members, wanted.sort, wanted, model.members.size);
  else table.update(names, model.members.size);
  detail.showMember(model.members.get(wanted.selected));
}

function showCounts() {
  filters.showCounts(model.counts);
  showAlone(model.members, model.self);
}

/** Fetches what the stream does not carry: the agent's identity and its earlier decisions. */
async function fetchRest() {
  try {
    const [self, recorder] = await Promise.all(['/v1/self', '/v1/recorder'].map((path) => getJson(path)));
    model.setSelf(self);
    model.fill(recorder.decisions);
    showSoon();
  } catch {
    // The stream reports a lost agent, and a new snapshot fetches this again.
  }
}

function enter(phase) {
  if (phase === 'lost') model.mark('lost', 'lost the connection to the agent');
  if (phase === 'ended') model.mark('ended', 'shut down cleanly');
  if (phase === 'live' && model.status !== null) model.mark('back', 'reconnected to the agent');
  header.enter(phase);
  showSoon();
}

function arrangeMembers(change) {
  changeAddress(change);
  filters.show(wanted);
  table.rebuild(model.members, wanted.sort, wanted, model.members.size);
}

/** Changes fields of the address. Only with `isStep` can the Back button undo that. */
function changeAddress(change, isStep = false) {
  Object.assign(wanted, change);
  writeAddress(wanted, isStep);
  showView();
}

/** Shows the view that the address names, and polls for its data while the browser tab is visible. */
function showView() {
  health.adapt({ isVisible: !document.hidden, showsLocks: views.name === 'locks' || wanted.selected !== null });
  workload.show(document.hidden ? null : wanted.selected);
  views.show();
}

function sortBy(column) {
  const isSame = wanted.sort.column === column;
  arrangeMembers({ sort: { column, descending: isSame && !wanted.sort.descending } });
}

/** Selects a member and moves the focus to its details. */
function open(name) {
  if (wanted.selected === null) openedFrom = document.activeElement;
  select(name, wanted.only);
  detail.focus();
}

/** Closes the details and puts the focus back where it was. */
function close() {
  const name = wanted.selected;
  select(null, wanted.only);
  if (openedFrom?.isConnected && openedFrom !== document.body && !byId('members-scroller').contains(openedFrom)) openedFrom.focus();
  else table.focus(name);
  openedFrom = null;
}

function select(name, only) {
  const isStep = wanted.selected === null && name !== null;
  changeAddress({ selected: name, only }, isStep);
  showSelection();
}

function showSelection() {
  shade();
  document.body.classList.toggle('has-detail', wanted.selected !== null);
  detail.show(wanted.selected, model.members.get(wanted.selected));
  table.select(wanted.selected);
  timeline.select(wanted.selected, wanted.only);
  table.measure();
}

/** Makes the rest of the page inert while the details cover it, which they do on small screens. */
function shade() {
  const isCovered = small.matches && wanted.selected !== null;
  for (const part of document.querySelectorAll('.masthead, #members > :not(#detail)')) part.toggleAttribute('inert', isCovered);
}

/** Applies the address: at the start, and when the reader follows a link or moves through the history. */
function followAddress() {
  const focused = document.activeElement;
  Object.assign(wanted, readAddress());
  filters.show(wanted);
  table.rebuild(model.members, wanted.sort, wanted, model.members.size);
  showView();
  showTitle();
  showSelection();
  // The link that led here may now be gone, hidden or covered.
  const isLost = (!focused.checkVisibility() || focused.closest('[inert]') !== null) && [focused, document.body].includes(document.activeElement);
  if (isLost) byId(wanted.selected === null ? 'main' : 'detail').focus({ preventScroll: true });
}

/** Focuses the search field of the view, or the view itself if it shows no such field. */
function focusSearch(event) {
  event.preventDefault();
  const search = byId(`${views.name}-search`);
  (search?.checkVisibility() ? search : byId('main')).focus();
}

byId('skip').addEventListener('click', focusSearch);
document.addEventListener('keydown', (event) => {
  const isTyping = event.target instanceof HTMLInputElement;
  if (event.key === 'Escape' && wanted.selected !== null && !isTyping) close();
  if (event.key === '/' && !isTyping) focusSearch(event);
});
document.addEventListener('visibilitychange', showView);
addEventListener('popstate', followAddress);
small.addEventListener('change', shade);
setInterval(() => {
  header.tick();
  table.tick();
  detail.tick();
}, 1000);
followAddress();
feed.connect();
