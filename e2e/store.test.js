// Tests the view of a store.

import { readFile } from 'node:fs/promises';
import { column, expect, listed, notice, picture, test } from './fixtures.js';

const value = (page) => page.locator('#value pre');
const changes = (page) => page.locator('#changes-list p');
const key = (page, name) => listed(page).getByRole('link', { name, exact: true }).first();

test.use({ isAlone: true });

test('keys are found by their prefix, and sizes have the units of the commands', async ({ page, cluster }) => {
  await page.goto(`${cluster.page}/#view=store`);
  await expect(notice(page)).toContainText('This store is empty.');
  await cluster.run('a', ...(await notice(page).locator('code').textContent()).split(' ').slice(1));
  const usage = '1 key, 270 bytes of 64 MiB, in memory only';
  await expect(page.locator('#store-usage')).toHaveText(usage);
  expect(await cluster.run('a', 'info')).toContain(usage);

  await cluster.put('web/eu/size', 'x'.repeat(1536));
  await cluster.put('db/host', 'ä');
  await expect(column(page, 'Key')).toHaveText(['db/host', 'web/colour', 'web/eu/size']);
  await expect(column(page, 'Size')).toHaveText(['2 bytes', '4 bytes', '1.5 KiB']);
  await expect(column(page, 'Value')).toHaveText(['ä', 'blue', `${'x'.repeat(80)}…`]);
  const prefixes = page.getByRole('navigation', { name: 'Prefixes' }).getByRole('link');
  await expect(prefixes).toHaveText(['db/ 1', 'web/ 2']);
  await prefixes.last().press('Enter');
  await expect(prefixes).toHaveText(['All keys', 'web/eu/ 1']);
  await expect(prefixes.first()).toBeFocused();
  await expect(column(page, 'Key')).toHaveText(['web/colour', 'web/eu/size']);
  await page.getByRole('searchbox').fill('web/x');
  await expect(notice(page)).toHaveText('No key starts with this prefix.');
});

test('a value is opened and closed with the keyboard, and has an address', async ({ page, cluster }) => {
  const name = '<img src=x>/../a b+c?d=%2F#e';
  await cluster.put(name, '<b>one</b>\n\ttwo\u202e\u0000');
  await page.goto(`${cluster.page}/#view=store`);
  await key(page, name).press('Enter');
  await expect(page.getByRole('region', { name })).toBeFocused();
  await expect(value(page)).toHaveJSProperty('textContent', '<b>one</b>\n\ttwo\\u{202e}\\u{0}');
  await expect(page.locator('img, b')).toHaveCount(0);
  await picture(page, 'value');
  await page.reload();
  await expect(value(page)).toContainText('<b>one</b>');
  await expect(key(page, name)).toHaveAttribute('aria-current', 'true');
  await page.keyboard.press('Escape');
  await expect(value(page)).toBeHidden();
  await expect(key(page, name)).toBeFocused();
  await page.getByRole('searchbox').fill(name);
  await expect(page).toHaveURL(/prefix=/);
  await expect(column(page, 'Key')).toHaveText([name]);

  await page.goto(`${cluster.page}/#view=store&key=..`);
  await expect(page.locator('#value')).toContainText('A browser cannot request this key.');
});

test('binary and huge values are shown in part, and can be downloaded', async ({ page, cluster }) => {
  const bytes = Buffer.alloc(1 << 20, Buffer.from([0xff, 0, 0x41, 0x0a]));
  await cluster.put('binary', bytes);
  await cluster.put('text', 'x'.repeat(1 << 20));
  await page.goto(`${cluster.page}/#view=store&key=text`);
  await expect(page.locator('#value')).toContainText('Only the beginning is shown.');
  expect(await value(page).textContent()).toHaveLength(64 << 10);
  await expect(column(page, 'Size')).toHaveText(['1 MiB', '1 MiB']);
  await expect(column(page, 'Value').first()).toHaveText('not text');
  await key(page, 'binary').click();
  await expect(value(page)).toHaveText(Array(192).fill('ff 00 41 0a').join(' '));
  const [download] = await Promise.all([page.waitForEvent('download'), page.getByRole('link', { name: 'Download' }).click()]);
  expect((await readFile(await download.path())).equals(bytes)).toBe(true);
});

test.describe('with keys or stores that do not exist', () => {
  test.use({ refusal: 404 });

  test('changes reach the list and the open value', async ({ page, cluster }) => {
    await cluster.join('b');
    await cluster.put('colour', 'blue');
    await page.goto(`${cluster.page}/#view=store&key=colour`);
    await expect(value(page)).toHaveText('blue');
    await key(page, 'colour').focus();
    await cluster.run('b', 'kv', 'put', 'colour', 'green');
    await expect(value(page)).toHaveText('green');
    await expect(column(page, 'Value')).toHaveText(['green']);
    await expect(column(page, 'Writer')).toHaveText(['b']);
    await expect(key(page, 'colour')).toBeFocused();
    await cluster.run('a', 'kv', 'rm', 'colour');
    await expect(page.locator('#value')).toContainText('This key does not exist.');
    await cluster.put('session', 'x', '?ttl=1s');
    await expect(changes(page)).toHaveText(['session expired', 'session set by a', 'colour removed', 'colour set by b']);
    await expect(listed(page)).toHaveCount(0);
  });

  test('the refusal of the agent is shown, with links to its stores', async ({ page, cluster }) => {
    const { http } = await cluster.start('b', { more: ['--store', 'flags'] });
    await page.goto(`http://${http}/#view=store&store=<b>`);
    await expect(notice(page)).toContainText('The agent returned an error: this agent has no store "<b>"');
    await page.getByRole('navigation', { name: 'Stores' }).getByRole('link', { name: 'flags' }).click();
    await cluster.run('b', ...(await notice(page).locator('code').textContent()).split(' ').slice(1));
    await expect(column(page, 'Key')).toHaveText(['web/colour']);
  });
});

test.describe('with a proxy between the page and the agent', () => {
  test.use({ losesAgent: true });

  for (const fault of ['cut', 'stall']) {
    test(`the keys stay after a ${fault}, and are replaced when the agent is back`, async ({ page, cluster, lineTo }) => {
      await cluster.put('old', '1');
      const line = await lineTo('a');
      await page.goto(`${line.page}/#view=store`);
      await expect(column(page, 'Key')).toHaveText(['old']);
      line[fault]();
      await expect(notice(page)).toHaveText('The agent is not responding. Trying again every few seconds.');
      await expect(column(page, 'Key')).toHaveText(['old']);
      await cluster.run('a', 'kv', 'rm', 'old');
      await cluster.put('new', '2');
      line.mend();
      await expect(column(page, 'Key')).toHaveText(['new']);
      await expect(notice(page)).toBeEmpty();
    });
  }
});

test('the stream of a store with too many bytes is closed, and a longer prefix is live', async ({ page, cluster, lineTo }) => {
  for (let number = 10; number < 50; number += 1) await cluster.put(`big/${number}`, 'x'.repeat(1 << 20));
  const line = await lineTo('a');
  await page.goto(`${line.page}/#view=store`);
  await expect(notice(page)).toContainText('The list has only the first 32 keys, and is not updated.');
  await expect.poll(() => line.requests.filter(({ path }) => path.startsWith('/v1/watch/kv/'))).toEqual([{ path: '/v1/watch/kv/default?prefix=', isOpen: false }]);
  await page.getByRole('searchbox').fill('big/49');
  await expect(column(page, 'Key')).toHaveText(['big/49']);
  await cluster.put('big/49', 'small');
  await expect(column(page, 'Value')).toHaveText(['small']);
});

test.describe('with a simulated store', () => {
  const entry = (name, writer = 'a') => ({ key: name, value: 'x', version: '1', writer, written: new Date().toISOString(), ttl_ms: null });
  const put = (name) => ({ change: 'put', entry: entry(name) });
  const STREAM = '/v1/watch/kv/default?prefix=';

  test('only the first 20,000 keys are kept, and shown in pages', async ({ page, invent }) => {
    const invented = await invent(1);
    invented.serveEntries(STREAM, Array.from({ length: 50_000 }, (_, number) => put(`${number + 100_000}/key`)));
    await page.goto(`${invented.page}/#view=store`);
    await expect(notice(page)).toContainText('The list has only the first 20,000 keys');
    await expect(listed(page)).toHaveCount(100);
    await expect(page.locator('#store-prefixes a')).toHaveCount(12);
    await page.getByRole('button', { name: 'Next' }).click();
    await expect(page.locator('#store .pager .shown')).toHaveText('101–200 of 20,000');
    await expect(column(page, 'Key').first()).toHaveText('100100/key');
    await page.getByRole('button', { name: 'Previous' }).click();
    await expect(column(page, 'Key').first()).toHaveText('100000/key');
  });

  test('a gap replaces all keys, and the list of changes is bounded', async ({ page, invent }) => {
    const invented = await invent(1);
    const lost = { change: 'lost', entry: entry('new'), winner: entry('new', 'b') };
    invented.serveEntries(STREAM, [{ change: 'ready' }, ...Array(80).fill(put('old')), { change: 'gap' }, put('new'), { change: 'ready' }, lost]);
    await page.goto(`${invented.page}/#view=store`);
    await expect(changes(page)).toHaveText(['new was written here, but lost to a later write by b', 'The web UI may have missed changes.', ...Array(48).fill('old set by a')]);
    await expect(column(page, 'Key')).toHaveText(['new']);
  });
});

test.describe('during the first sync', () => {
  test.use({ refusal: 404 });

  test('the store shows its progress, and neither looks empty nor denies a key', async ({ page, cluster, invent }) => {
    const [invented, [synced]] = [await invent(2), await cluster.ask('a', '/v1/kv')];
    invented.stores = [{ ...synced, first_sync: 'receiving', transfer: { received_bytes: 3 << 20, total_bytes: 12 << 20 }, lag_ms: 14_200 }];
    invented.serveEntries('/v1/watch/kv/default?prefix=', [{ change: 'ready' }]);
    const read = '**/v1/kv/default/port?*';
    await page.route(read, (route) => route.fulfill({ status: 404, headers: { 'Mingle-Sync': 'receiving' }, json: { code: 'unknown_key', detail: 'still syncing' } }));
    await page.goto(`${invented.page}/#view=store&key=port`);
    await expect(page.locator('#store-sync')).toHaveText('Syncing: received 3 MiB of 12 MiB, 14 s behind');
    await expect(page.getByRole('progressbar')).toHaveJSProperty('position', 0.25);
    await expect(notice(page)).toContainText('has not finished its first sync');
    await expect(page.locator('#value-body')).toContainText('still syncing');
    await picture(page, 'store-syncing');

    await page.unroute(read);
    invented.stores = [synced];
    await expect(notice(page)).toContainText('This store is empty.');
    await expect(page.locator('#store-sync')).toBeHidden();
    await expect(page.locator('#value-body')).toContainText('This key does not exist.');
  });
});
