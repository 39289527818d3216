// Checks the page with axe for accessibility problems.

import axe from 'axe-core';
import { expect, listed, notice, openPage, row, tab, test } from './fixtures.js';

const PARTS = ['list', 'timeline'];

test.use({ losesAgent: true });

test('the page is accessible on a desktop', async ({ page, cluster }) => {
  await openPage(page, cluster, '#sort=name');
  await page.evaluate(axe.source);
  await expectAccessible(page, 'all alive');
  await cluster.kill('b');
  await expect(row(page, 'b')).toHaveAttribute('data-state', 'dead');
  await row(page, 'b').click();
  await expect(page.locator('#detail .hints li')).not.toHaveCount(0);
  await expectAccessible(page, 'the details of a dead member');
  await page.keyboard.press('Escape');
  await page.getByRole('searchbox').fill('nobody');
  await cluster.kill('a');
  await expect(page.getByRole('alert')).toContainText('The agent has not responded');
  await expectAccessible(page, 'no member matches, and the agent is lost');
});

test('the page is accessible on a phone', async ({ page, cluster }) => {
  await page.setViewportSize({ width: 390, height: 844 });
  await openPage(page, cluster);
  await page.evaluate(axe.source);
  for (const view of PARTS) {
    await page.locator('#parts').getByRole('button', { name: view }).click();
    await expectAccessible(page, view);
  }
  await page.locator('#parts').getByRole('button', { name: 'list' }).click();
  await row(page, 'b').click();
  await expect(page.locator('#detail .decisions li')).not.toHaveCount(0);
  await expectAccessible(page, 'details');
});

for (const width of [1280, 390]) {
  test(`the overview, instances, a member's workload and diagnostics are accessible at ${width} pixels`, async ({ page, cluster }, info) => {
    await page.setViewportSize({ width, height: 844 });
    await page.goto(cluster.page);
    await page.evaluate(axe.source);
    await expect(page.locator('#quorum-summary')).toContainText('No council');
    await expectAccessible(page, 'an empty overview');
    await cluster.foundCouncil(info.outputPath('state'));
    await cluster.acquire('voter', 'backup');
    await cluster.register('voter', 'db:5432,tag=primary,meta.version=16');
    await cluster.run('voter', 'services', 'report', 'db', 'critical', '--output', 'disk full');
    await expect(page.locator('#quorum-summary li')).toHaveText('voter leader');
    await expect(page.locator('#members-summary li').first()).toContainText('critical');
    await expect(page.locator('#problems .severity')).toContainText(['critical', 'warning']);
    await expectAccessible(page, 'an overview with problems');
    await page.locator('#services-summary').getByRole('link').click();
    await expect(page.locator('#instances .check')).toContainText('disk full');
    await expectAccessible(page, 'instances');
    await page.locator('#instances').getByRole('link').click();
    await expect(page.locator('#member-services .check, #member-locks li')).toHaveCount(2);
    await page.getByRole('button', { name: 'Protocol details' }).click();
    await expectAccessible(page, 'the workload of a member');
    await page.keyboard.press('Escape');
    await tab(page, 'diagnostics').click();
    await expect(listed(page)).toHaveCount(6);
    await expectAccessible(page, 'diagnostics');
  });

  test(`services, events, the store and locks are accessible at ${width} pixels`, async ({ page, cluster }, info) => {
    await page.setViewportSize({ width, height: 844 });
    await openPage(page, cluster);
    await page.evaluate(axe.source);
    await tab(page, 'locks').click();
    await expect(notice(page)).toContainText('mingle council init');
    await expectAccessible(page, 'no council');
    await cluster.foundCouncil(info.outputPath('state'));
    await cluster.acquire('b', 'backup', { value: 'nightly' });
    await cluster.run('b', 'event', 'deploy', 'v2');
    await cluster.put('web/colour', 'blue');
    await cluster.run('b', 'services', 'add', 'web:80');
    for (const view of ['services', 'locks', 'events', 'store']) {
      await tab(page, view).click();
      await expect(listed(page)).toHaveCount(1);
      await expectAccessible(page, view);
    }
    await cluster.put('web/size', 'large');
    await page.getByRole('link', { name: 'web/size' }).click();
    await expect(page.locator('#value pre')).toHaveText('large');
    await expectAccessible(page, 'a value');
    await cluster.runJob('sweep', '1s', 'true');
    await tab(page, 'locks').click();
    await expect(page.locator('#jobs')).toContainText('overdue');
    await expectAccessible(page, 'an overdue job');
  });
}

/**
 * Expects no violations. The dark theme is only checked for contrast, because nothing else depends
 * on the theme.
 */
async function expectAccessible(page, what) {
  await page.emulateMedia({ colorScheme: 'light' });
  expect(await violations(page, {}), what).toEqual([]);
  await page.emulateMedia({ colorScheme: 'dark' });
  expect(await violations(page, { runOnly: ['color-contrast'] }), `${what} in the dark theme`).toEqual([]);
}

async function violations(page, options) {
  const found = await page.evaluate((how) => globalThis.axe.run(how), { resultTypes: ['violations'], ...options });
  return found.violations.flatMap(({ id, impact, nodes }) => nodes.map(({ html, failureSummary }) => `${id} (${impact}): ${html}\n${failureSummary}`));
}
