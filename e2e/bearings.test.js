// The directions of distant members on the map.

import { readFileSync } from 'node:fs';

import { expect, test } from '@playwright/test';

// Node takes a file without a package.json for CommonJS.
const source = readFileSync(new URL('../crates/agent-daemon/page/bearings.js', import.meta.url), 'base64');
const { bearingsOf } = await import(`data:text/javascript;base64,${source}`);

test('members of one site lie in one direction, and near ones have none', () => {
  const at = (axis, seconds, noise) => ({ vector: Array.from({ length: 8 }, (_, part) => (part === axis ? seconds : noise)) });
  const bearings = bearingsOf({
    own: at(0, 0, 0), near: at(1, 0.001, 0), east1: at(3, 0.08, 0.001), east2: at(3, 0.08, -0.001), west: at(3, -0.07, 0), south: at(6, 0.04, 0),
  }, 'own');
  const between = (one, other) => Math.acos(Math.cos(bearings.get(one) - bearings.get(other)));
  expect([...bearings.keys()]).toEqual(['east1', 'east2', 'west', 'south']);
  expect(between('east1', 'east2')).toBeLessThan(0.1);
  expect(between('east1', 'west')).toBeGreaterThan(3);
  expect(between('east1', 'south')).toBeCloseTo(Math.PI / 2, 1);
  expect(bearingsOf({}, 'own').size).toBe(0);
});
