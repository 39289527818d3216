// Tests the view of user events and queries.

import { column, expect, listed, notice, picture, test } from './fixtures.js';

test('events and queries are listed as text, and can be filtered', async ({ page, cluster }) => {
  await page.goto(`${cluster.page}/#view=events`);
  await expect(notice(page)).toContainText('No events or queries yet.');
  await cluster.run('b', ...(await notice(page).locator('code').textContent()).split(' ').slice(1));
  await cluster.run('c', 'event', '<img src=x> "a"', '<b>bold</b>\u202e');
  await cluster.run('d', 'query', 'load').catch(() => {}); // fails because nothing listens
  await expect(column(page, 'Name')).toHaveText(['load', '<img src=x> "a"', 'deploy']);
  await expect(column(page, 'Kind')).toHaveText(['query', 'event', 'event']);
  await expect(column(page, 'From')).toHaveText(['d', 'c', 'b']);
  await expect(column(page, 'Content')).toHaveText(['', '"<b>bold</b>\\u{202e}"', '"v2"']);
  await expect(page.locator('img, b')).toHaveCount(0);
  await expect(notice(page)).toBeEmpty();
  await picture(page, 'events');

  await page.getByRole('searchbox').fill('V2');
  await expect(column(page, 'Name')).toHaveText(['deploy']);
  await page.reload();
  await expect(column(page, 'Name')).toHaveText(['deploy']);
  await page.getByRole('searchbox').fill('nothing');
  await expect(notice(page)).toHaveText('No event matches the filter.');
});

test('a sender gets the same results with and without the page', async ({ page, cluster }) => {
  const send = async () => {
    const receipt = JSON.parse(await cluster.run('b', 'event', 'deploy', '--json'));
    const answer = await cluster.run('b', 'query', 'load', '--node', 'a', '--json').catch(({ stdout }) => stdout);
    return { ...receipt, reached: receipt.reached.sort(), answer };
  };
  await expect.poll(async () => (await cluster.ask('b', '/v1/members')).length).toBe(5);
  const without = await send();
  expect(without.answer).toContain('unheard');
  const requested = [];
  page.on('request', (request) => requested.push(new URL(request.url()).pathname));
  await page.goto(`${cluster.page}/#view=events`);
  await expect(listed(page)).toHaveCount(2);
  expect(await send()).toEqual(without);
  await expect(listed(page)).toHaveCount(4);
  expect(requested).not.toContain('/v1/events');
});

test.describe('with one agent', () => {
  test.use({ isAlone: true });

  test('a handler that fails is listed with its event', async ({ page, cluster }) => {
    const { http } = await cluster.start('b', { more: ['--on', 'user=exit 3'] });
    await page.goto(`http://${http}/#view=events`);
    await cluster.run('b', 'event', 'deploy');
    await expect(column(page, 'Kind')).toHaveText(['handler failed', 'event']);
    await expect(column(page, 'Name')).toHaveText(['deploy', 'deploy']);
  });

  test('the newest thousand events stay, however many members change', async ({ page, invent }) => {
    const invented = await invent(20);
    await page.goto(`${invented.page}/#view=events`);
    await expect(page.locator('#pulse')).toHaveText('live');
    for (let number = 1; number <= 1200; number += 1) invented.sendEvent(`event-${number}`, number);
    await invented.change(1100, 1);
    invented.sendGap(7);
    await expect(listed(page).first()).toContainText('missed 7 events');
    await expect(column(page, 'Name').nth(1)).toHaveText('event-1200');
    await expect(page.locator('#events .pager .shown')).toHaveText('1–100 of 1,000');
    await expect(listed(page)).toHaveCount(100);
  });
});
