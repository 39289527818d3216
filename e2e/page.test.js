// Tests the page of an agent in a cluster of five.

import { parseArgs } from 'node:util';
import { entries, expect, openPage, picture, row, tab, test } from './fixtures.js';

const names = (page) => page.locator('#members-body .name').allTextContents();

test('all five members are shown as alive and in agreement', async ({ page, cluster }) => {
  await openPage(page, cluster);
  await expect(page.locator('#agent-name')).toHaveText('a');
  await expect(page.getByRole('button', { name: 'healthy 5' })).toBeVisible();
  await expect(row(page, 'b')).toContainText('role=web');
  await expect(row(page, 'a')).toContainText('this agent');
  await tab(page, 'diagnostics').click();
  await expect(page.locator('#agreement')).toHaveText('agreed by 4 of 4');
  await expect(page.locator('.map [role="option"]')).toHaveCount(4);
  await expect(page.locator('.vitals svg')).toHaveCount(7);
  await expect(page.getByRole('img', { name: /^Alive: now 5/ })).toBeVisible();
  await expect(page.locator('#banner')).toBeHidden();
  await picture(page, 'alive');
});

test('members that fail, come back and leave are shown with the reasons', async ({ page, cluster }) => {
  await openPage(page, cluster);
  await cluster.kill('c');
  // The suspicion lasts only for a second, so polling can miss it. The timeline keeps it.
  await expect(row(page, 'c')).toHaveAttribute('data-state', 'dead');
  await expect(entries(page).filter({ hasText: /c suspected: / })).toHaveCount(1);
  await expect(entries(page).filter({ hasText: /c dead: / })).toHaveCount(1);
  await expect(page.locator('#state-toggles')).toContainText('dead 1');
  await expect(page.locator('#announcer')).toContainText('c dead');
  await picture(page, 'dead');
  await tab(page, 'diagnostics').click();
  await expect(page.locator('.map path.dead')).toHaveCount(1);
  await page.goBack();

  await cluster.join('c');
  await expect(row(page, 'c')).toHaveAttribute('data-state', 'alive');
  await cluster.run('d', 'leave', '--announce');
  await expect(row(page, 'd')).toContainText('leaving');
  await cluster.leave('d');
  await expect(row(page, 'd')).toHaveAttribute('data-state', 'left');
  await expect(entries(page).filter({ hasText: /d left: / })).toHaveCount(1);
  await expect(page.locator('#state-toggles')).toContainText('left 1');
});

test('only a member that is alive is said to lose no packets', async ({ page, cluster }) => {
  await openPage(page, cluster, '#member=c');
  const facts = page.locator('#detail .facts');
  await expect(facts).toContainText('no packet loss detected');
  await cluster.kill('c');
  await expect(page.locator('#detail .state')).toContainText('dead');
  await expect(facts.locator('dt')).toHaveText(['Address', 'Last round-trip time', 'Since', 'Tags']);
});

test('attempts to reach a dead member are shown in the entry that declared it dead', async ({ page, cluster }) => {
  await openPage(page, cluster, '#member=c');
  await cluster.kill('c');
  await expect(row(page, 'c')).toHaveAttribute('data-state', 'dead');
  const verdict = entries(page).filter({ hasText: /c dead: / });
  await expect(verdict).toContainText(/\(\d+ attempts? to reconnect since [\d:]{8}\)/);
  await expect(entries(page).filter({ hasText: 'tried a dead member' })).toHaveCount(0);
  await expect(page.locator('#detail .decisions li').filter({ hasText: /^.{8}dead: / })).toContainText('to reconnect since');
  await picture(page, 'tried-again');
});

test('events and queries are shown as text while they happen', async ({ page, cluster }) => {
  await openPage(page, cluster);
  const payload = '<b>it\'s</b> $(id)\u001b';
  await cluster.run('b', 'event', 'deploy', payload);
  await cluster.run('b', 'event', 'deploy', payload);
  const sent = entries(page).filter({ hasText: 'b sent the event "deploy" with "<b>it\'s</b> $(id)' });
  await expect(sent).toHaveCount(2);
  await cluster.run('c', 'query', 'load').catch(() => {}); // fails because nothing listens
  await expect(entries(page).filter({ hasText: 'c sent the query "load"' })).toHaveCount(1);
});

test('problems include a rejected node and a name conflict', async ({ page, cluster }) => {
  await openPage(page, cluster);
  const { gossip } = cluster.first;
  await cluster.start('x', { more: ['--encrypt', 'AAAAAAAAAAAAAAAAAAAAAA==', '--retry-join', gossip] });
  await tab(page, 'overview').click();
  const expectFinding = (wanted) => expect(async () => {
    const { cause, text } = (await cluster.ask('a', '/v1/self')).findings.find(({ kind }) => kind === wanted);
    expect(await page.locator('#problems .cause').allTextContents()).toContain(cause ?? text);
  }).toPass();
  await expectFinding('peer_refused');
  // Keep the first agent named b under another key, so that it stops with the cluster.
  cluster.agents.set('first b', cluster.agents.get('b'));
  await cluster.start('b', { more: ['--retry-join', gossip] });
  await expectFinding('name_conflict');
  await picture(page, 'refused');
});

test('changed tags are shown and filtered at once', async ({ page, cluster }) => {
  await openPage(page, cluster, '#member=b');
  await page.getByRole('searchbox').fill('role=cache');
  await expect(page.locator('#members-nothing')).toBeVisible();
  await cluster.run('b', 'tags', '--set', 'role=cache', '--set', 'zone=eu-1');
  await expect(row(page, 'b').locator('.tag')).toHaveText(['role=cache', 'zone=eu-1']);
  await expect(page.locator('#detail .facts')).toContainText('role=cache zone=eu-1');
  await expect(entries(page).filter({ hasText: /b updated: / })).toHaveCount(1);
  await cluster.run('b', 'tags', '--set', 'role=web', '--delete', 'zone');
  await expect(page.locator('#members-nothing')).toBeVisible();
  await expect(page.locator('#detail .facts')).toContainText('role=web');
  await expect(page.locator('#detail .facts')).not.toContainText('zone');
});

test('members are filtered and sorted, and the address reproduces that', async ({ page, cluster }) => {
  await openPage(page, cluster);
  await page.getByRole('searchbox').fill('role=web');
  await expect(page.locator('#members-shown')).toHaveText('2 of 5 shown');
  expect(await names(page)).toEqual(['b', 'd']);
  await page.getByRole('button', { name: 'Name' }).click();
  await page.getByRole('button', { name: 'Name' }).click();
  await expect(page.getByRole('columnheader', { name: 'Name' })).toHaveAttribute('aria-sort', 'descending');
  expect(await names(page)).toEqual(['d', 'b']);
  await page.goto('about:blank');
  await page.goBack();
  await expect(page.locator('#members-body tr')).toHaveCount(2);
  expect(await names(page)).toEqual(['d', 'b']);

  await page.getByRole('searchbox').fill('');
  await page.locator('#state-toggles').getByRole('button', { name: /^dead/ }).click();
  await expect(page.locator('#members-nothing')).toHaveText('No member matches the filter.');
  await cluster.kill('b');
  await expect(row(page, 'b')).toBeVisible();
  await expect(page.locator('#members-body tr')).toHaveCount(1);
});

test('the reasons for a failure can be read with the keyboard alone', async ({ page, cluster }) => {
  await openPage(page, cluster, '#sort=name');
  await cluster.kill('b');
  await expect(row(page, 'b')).toHaveAttribute('data-state', 'dead');
  await row(page, 'a').getByRole('button').focus();
  await page.keyboard.press('ArrowDown');
  await expect(row(page, 'b').getByRole('button')).toBeFocused();
  await page.keyboard.press('Enter');
  const detail = page.getByRole('region', { name: 'b', exact: true });
  await expect(detail).toBeFocused();
  await expect(detail.locator('.hints li')).not.toHaveCount(0);
  await expect(detail.locator('.evidence').first()).toBeHidden();
  await detail.getByRole('button', { name: 'Protocol details' }).press('Enter');
  await expect(detail.locator('.evidence').first()).toBeVisible();
  await expect(detail.locator('.evidence').first()).toContainText('cause');
  await expect(page).toHaveURL(/member=b/);
  await picture(page, 'why');

  await page.getByRole('button', { name: 'Selected only' }).click();
  await expect(entries(page).filter({ hasNotText: /^.{8}b / })).toHaveCount(0);
  await page.keyboard.press('Escape');
  await expect(detail).toBeHidden();
  await expect(row(page, 'b').getByRole('button')).toBeFocused();
  await expect(entries(page).filter({ hasText: 'd joined' })).toHaveCount(1);
});

test('the map can be used with the keyboard', async ({ page, cluster }) => {
  await openPage(page, cluster);
  await tab(page, 'diagnostics').click();
  await page.getByRole('listbox').focus();
  await expect(page.locator('.tip')).toContainText('healthy');
  await page.keyboard.press('ArrowRight');
  await page.keyboard.press('Enter');
  await expect(page.locator('#detail')).toBeFocused();
  await page.goBack();
  await expect(page.getByRole('listbox')).toBeVisible();
});

test.describe('the only member of a cluster', () => {
  test.use({ isAlone: true });

  test('shows how to join it until another agent has joined', async ({ page, cluster }) => {
    await page.goto(cluster.page);
    const alone = page.locator('#alone');
    await expect(alone).toContainText('This agent is the only member.');
    await picture(page, 'alone');
    const command = page.locator('#join-command');
    await expect(command).toContainText('--join');
    const [program, ...words] = (await command.textContent()).split(' ');
    expect(program).toBe('mingle');
    const { join } = parseArgs({ args: words.slice(1), strict: false, options: { join: { type: 'string' } } }).values;
    expect(join).toBe(cluster.first.gossip);
    await cluster.start('b', { more: ['--join', join] });
    await expect(page.locator('#members-summary li')).toHaveCount(2);
    await expect(alone).toBeHidden();
  });
});

test.describe('when the agent stops', () => {
  test.use({ losesAgent: true });

  test('an alert says so, and the page shows the new agent after a restart', async ({ page, cluster }) => {
    await openPage(page, cluster);
    const { http, gossip } = cluster.first;
    const other = cluster.agents.get('b').gossip;
    await cluster.kill('a');
    await expect(page.getByRole('alert')).toContainText('The agent has not responded since');
    await expect(page.locator('body')).toHaveClass(/stale/);
    await expect(row(page, 'b')).toBeVisible();
    await picture(page, 'lost');

    // The page misses this failure, so it can only learn of it from the restarted agent.
    await cluster.kill('e');
    const again = await cluster.start('a', { http, more: ['--join', other] });
    expect(again.gossip).not.toBe(gossip);
    await expect(page.getByRole('alert')).toContainText('The agent is back.');
    await expect(row(page, 'a')).toContainText(again.gossip);
    // If the others have suspected e before the join, the new agent never lists it.
    await expect(row(page, 'e').and(page.locator('[data-state="alive"]'))).toHaveCount(0);
    await expect(entries(page).filter({ hasText: 'reconnected to the agent' })).toHaveCount(1);
    await expect(entries(page).filter({ hasText: 'noticed that the agent restarted' })).toHaveCount(1);
    await expect(page.locator('body')).not.toHaveClass(/stale/);
  });

  test('a clean shutdown is reported as such', async ({ page, cluster }) => {
    await openPage(page, cluster);
    await cluster.leave('a');
    await expect(page.getByRole('alert')).toContainText('The agent shut down at');
  });
});

test.describe('a member with a hostile name', () => {
  const name = '<img src=x onerror=alert(1)>';
  test.use({ lastName: name });

  test('is shown as text and is never markup', async ({ page, cluster }) => {
    await openPage(page, cluster);
    await expect(row(page, name)).toHaveAttribute('data-state', 'alive');
    await row(page, name).click();
    await expect(page.locator('#detail-title')).toHaveText(name);
    await expect(page.locator('#detail .decisions li')).not.toHaveCount(0);
    await expect(entries(page).filter({ hasText: `${name} joined` })).toHaveCount(1);
    await expect(page.locator('img')).toHaveCount(0);
    await picture(page, 'hostile');
  });
});
