// Tests the services, checks and locks in a member's panel.

import { writeFile } from 'node:fs/promises';
import { column, expect, picture, row, test } from './fixtures.js';

test('a member\'s panel lists its services, checks and locks as text while they change', async ({ page, cluster }, info) => {
  await cluster.foundCouncil(info.outputPath('state'));
  await cluster.register('b', 'web:80');
  await cluster.register('c', 'api:80,address=api.example');
  await cluster.register('c', 'db:5432,tag=primary,meta.version=<b>16</b>');
  await cluster.acquire('c', '<b>backup</b>');
  await cluster.acquire('c', 'scheduler', { kind: 'elections' });
  await cluster.acquire('b', 'deploy');
  const waiter = await cluster.acquire('c', 'deploy', { wait: true });
  await page.goto(`${cluster.page}/#view=members&member=c`);
  const [instances, locks] = [page.locator('#member-services li'), page.locator('#member-locks li')];
  await expect(instances.locator('.instance-head')).toHaveText(['api passing', 'db passing']);
  await expect(locks).toHaveText(['<b>backup</b> lock holder', 'scheduler election leader', 'deploy lock waiting, position 1']);

  await cluster.run('c', 'services', 'report', 'db', 'critical', '--output', '<img src=x>');
  await expect(instances.locator('.instance-head')).toHaveText(['db critical', 'api passing']);
  await expect(instances.first().locator('.check')).toHaveText(/^ttl check .* critical<img src=x>$/);
  await expect(instances.first().locator('.chip')).toHaveText(['primary', 'version=<b>16</b>']);
  await expect(page.locator('img, b')).toHaveCount(0);
  for (const width of [390, 1280]) {
    await page.setViewportSize({ width, height: 844 });
    await picture(page, `member-${width}`);
  }

  await row(page, 'e').click();
  await expect(page.locator('#member-services')).toContainText('No services are registered on this member.');
  await expect(locks).toHaveCount(0);
  await row(page, 'b').click();
  await expect(instances.locator('.instance-head')).toHaveText(['web passing']);
  await expect(locks).toHaveText(['deploy lock holder, 1 waiter']);
  await locks.getByRole('link').click();
  await expect(column(page, 'Name')).toHaveText(['deploy']);
  await waiter.body.cancel();
  await page.goBack();
  await cluster.kill('voter');
  await expect(page.locator('#member-locks')).toContainText('Unknown, because this agent cannot reach a quorum.');
});

test('a member without services is critical while a node check is', async ({ page, cluster }, info) => {
  const file = info.outputPath('disk.json');
  await writeFile(file, JSON.stringify({ check: { name: 'disk', ttl: '1h' } }));
  await cluster.start('f', { more: ['--service-file', file, '--join', cluster.first.gossip] });
  await page.goto(`${cluster.page}/#view=members&member=f`);
  await expect(row(page, 'f').locator('[data-condition]')).toHaveAttribute('data-condition', 'critical');
  await expect(row(page, 'b').locator('[data-condition]')).toHaveAttribute('data-condition', 'healthy');
  await expect(page.locator('.cause:visible')).toHaveText('A node check is critical on f: disk.');
  await picture(page, 'node-check');
});

test.describe('in a simulated cluster', () => {
  test.use({ isAlone: true });

  test('the panel finds an instance without a port, and requests no unrelated service', async ({ page, invent }) => {
    const invented = await invent(2);
    invented.serveInstances([{ service: 'worker', member: 'node-0', address: '10.0.0.0:0' }, { service: 'web', member: 'node-1' }]);
    invented.serve('/v1/members/node-0/why', { hints: [], timeline: [], ourselves: [], dropped: null });
    const urls = [];
    page.on('request', (request) => urls.push(request.url()));
    await page.goto(`${invented.page}/#view=members&member=node-0`);
    await expect(page.locator('#member-services li')).toHaveText([/^worker passing.*No health checks$/]);
    expect(urls.filter((url) => url.includes('/services/web'))).toEqual([]);
  });
});
