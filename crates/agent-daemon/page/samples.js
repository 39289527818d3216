// Converts status events into the data points of the charts.

/** The longest time between two statuses for which a rate is computed and a line is drawn. */
export const BREAK_MS = 4000;

/** Returns the data point of a status. Rates are averages since the previous point, `before`. */
export function sample(at, status, before) {
  const { traffic, view } = status;
  const bytesIn = traffic.datagram_bytes_in + traffic.stream_bytes_in;
  const bytesOut = traffic.datagram_bytes_out + traffic.stream_bytes_out;
  const counters = { packetsIn: traffic.datagrams_in, packetsOut: traffic.datagrams_out, bytesIn, bytesOut };
  return {
    at,
    counters,
    alive: status.members.alive,
    agreed: view.told === 0 ? null : view.agreeing / view.told,
    health: status.health,
    degraded: status.degraded,
    lag: status.lag_ms,
    ...rates(at, counters, before),
  };
}

/** Computes rates per second. They are null after a gap, and if a restart reset the counters. */
function rates(at, counters, before) {
  const seconds = before ? (at - before.at) / 1000 : 0;
  const isKnown = seconds > 0 && seconds * 1000 <= BREAK_MS;
  return Object.fromEntries(Object.entries(counters).map(([name, value]) => {
    const grown = isKnown ? value - before.counters[name] : -1;
    return [name, grown < 0 ? null : grown / seconds];
  }));
}
