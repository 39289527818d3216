// Tests the view of locks and elections.

import { column, expect, listed, notice, picture, test } from './fixtures.js';

test('holders, waiters and voters are shown as text while they change', async ({ page, cluster }, info) => {
  await page.goto(`${cluster.page}/#view=locks`);
  await expect(notice(page)).toContainText(/Locks need a council.*mingle council init/);
  await cluster.foundCouncil(info.outputPath('state'));
  await expect(notice(page)).toContainText('No lock or election has a holder.');
  await expect(page.locator('#voters li')).toHaveText(['voter leader']);

  const lock = '<b>job</b>';
  await cluster.acquire('d', 'boss', { kind: 'elections', among: 'role=web', value: '<img src=x>' });
  const { ticket, fence } = await (await cluster.acquire('b', lock)).json();
  const waiters = [await cluster.acquire('c', lock, { wait: true })];
  await expect(column(page, 'Waiting')).toHaveText(['c', '']);
  waiters.push(await cluster.acquire('a', lock, { wait: true }));
  await expect(column(page, 'Waiting')).toHaveText(['c, a', '']);
  await expect(column(page, 'Name')).toHaveText([lock, 'boss election among role=web']);
  await expect(column(page, 'Holder')).toHaveText(['b', 'd']);
  await expect(column(page, 'Value')).toHaveText(['', '<img src=x>']);
  await expect(column(page, 'Fence').first()).toHaveText(String(fence));
  await expect(page.locator('img, b')).toHaveCount(0);
  await picture(page, 'locks');

  const leader = column(page, 'Holder').getByRole('link', { name: 'd' });
  await leader.focus();
  await fetch(`${cluster.page}/v1/leases/${ticket}`, { method: 'DELETE' });
  await expect(column(page, 'Holder')).toHaveText(['c', 'd']);
  await expect(leader).toBeFocused();
  await page.getByRole('searchbox').fill('election');
  await expect(column(page, 'Holder')).toHaveText(['d']);
  await Promise.all(waiters.map(({ body }) => body.cancel()));

  await cluster.kill('voter');
  await expect(notice(page)).toContainText('cannot reach a majority of the voters, so the holders are unknown');
  await expect(page.locator('#council')).toContainText(/no majority.*does not answer/s);
  await expect(listed(page)).toHaveCount(0);
});

test.describe('with a simulated council', () => {
  test.use({ isAlone: true, refusal: 503 });

  test('16,000 locks are shown in pages, and a refusal replaces them', async ({ page, invent }) => {
    const invented = await invent(20);
    const held = Array.from({ length: 16_000 }, (_, number) => ({
      kind: 'lock', name: `job-${number}`, among: null, holder: { member: 'node-1', fence: number, value: '' }, waiters: number === 9000 ? Array(300).fill('node-2') : [],
    }));
    const council = { voters: [{ name: 'node-0', problem: null }], leader: 'node-0', held };
    invented.voters = ['node-0'];
    invented.serve('/v1/council', { detail: 'too many <b>requests</b>' }, 503);
    await page.goto(`${invented.page}/#view=locks`);
    await expect(notice(page)).toHaveText('The agent returned an error: too many <b>requests</b>. Trying again every second.');

    invented.serve('/v1/council', council);
    await expect(page.locator('#locks .pager .shown')).toHaveText('1–100 of 16,000');
    await expect(notice(page)).toBeEmpty();
    await expect(page.locator('#council-state')).toHaveText('updated every 17 s');
    await expect(listed(page)).toHaveCount(100);
    await expect(listed(page).first()).toContainText(/^job-9000.*and 295 more$/);
    await page.getByRole('button', { name: 'Next' }).press('Enter');
    await expect(column(page, 'Name').first()).toHaveText('job-99');
    await page.getByRole('searchbox').fill('job-15999');
    await expect(column(page, 'Name')).toHaveText(['job-15999']);

    invented.serve('/v1/council', { detail: 'no' }, 503);
    await expect(notice(page)).toContainText('The agent returned an error: no.');
    await expect(listed(page)).toHaveCount(0);
  });
});
