// Tests the view of services.

import { column, expect, notice, picture, test } from './fixtures.js';

test('services, instances and the output of checks are shown as text while they change', async ({ page, cluster }) => {
  await page.goto(`${cluster.page}/#view=services`);
  await expect(notice(page)).toContainText(/No services are registered.*mingle services add/);
  for (const [member, service] of [['b', 'web'], ['c', 'web'], ['c', 'api']]) {
    await cluster.run(member, 'services', 'add', `${service}:8080,ttl=1h,tag=<b>v2</b>,meta.commit=<b>1f3a</b>`);
    await cluster.run(member, 'services', 'report', service);
  }
  await expect(column(page, 'Instances')).toHaveText(['1 passing', '2 passing']);
  await expect(column(page, 'Tags').first()).toHaveText('<b>v2</b>');

  await cluster.run('c', 'services', 'report', 'web', 'critical', '--output', 'first\n<img src=x>');
  await expect(column(page, 'Name')).toHaveText(['web', 'api']);
  await expect(column(page, 'Instances').first()).toHaveText('1 passing 1 critical');
  await page.getByRole('link', { name: 'web' }).click();
  await expect(page).toHaveURL(/view=services&key=web$/);
  const instances = page.locator('#instances-list li');
  await expect(instances).toContainText([/^c critical.*:8080/, /^b passing/]);
  await expect(instances.first().locator('.check pre')).toHaveText(/^first\n<img src=x>$/);
  await expect(instances.first().locator('.pairs div')).toContainText([/^Critical since\d{4}-.* UTC$/, 'Address', 'Tags<b>v2</b>', 'Metadatacommit=<b>1f3a</b>']);
  const [{ checks }] = await cluster.ask('c', '/v1/services/web/why');
  await expect(instances.locator('time')).toHaveAttribute('datetime', checks[0].since);
  await expect(page.locator('img, b')).toHaveCount(0);
  await picture(page, 'services');

  await cluster.kill('b');
  await expect(instances.first()).toContainText(/^b critical.*dead/);
  const { since } = await cluster.ask('a', '/v1/members/b');
  await expect(instances.first().locator('time')).toHaveAttribute('datetime', since);
  await picture(page, 'services-dead');
  await page.getByRole('searchbox').fill('db');
  await expect(notice(page)).toHaveText('No service matches the filter.');
  await page.getByRole('button', { name: 'Close' }).click();
  await expect(page.locator('#instances')).toBeHidden();
});
