// Tests the overview: the cluster's problems, and the summaries of its services, members and quorum.

import { column, expect, listed, picture, row, tab, test } from './fixtures.js';

const GREEN = '.mark:is([data-state="healthy"], [data-state="passing"])';
const problems = (page) => page.locator('#problems .problem');
const problemLink = (page, name) => problems(page).getByRole('link', { name, exact: true });
const summaryRow = (page, card, name) => page.locator(`#${card}-summary li`).filter({ has: page.getByRole('link', { name, exact: true }) });

test('the web UI opens on health, without protocol figures or a cluster-wide examination', async ({ page, cluster }) => {
  const requests = [];
  page.on('request', (request) => requests.push(`${request.method()} ${new URL(request.url()).pathname}`));
  await cluster.register('b', 'web:80');
  await page.goto(cluster.page);
  await expect(page.getByRole('heading', { level: 2 })).toHaveText(['No problems', 'Services', 'Members', 'Quorum']);
  await expect(page.locator('.card .figure')).toHaveText(['1 of 1 instance passing', '5 of 5 healthy', 'No council']);
  await expect(tab(page, 'overview')).toHaveAttribute('aria-current', 'page');
  expect(await page.locator('body').innerText()).not.toMatch(/incarnation|packets|health score/i);
  expect(requests.filter((request) => /^POST|doctor|why/.test(request))).toEqual([]);
  await picture(page, 'overview-healthy');
});

test('a member with a critical check is critical until the check passes, but remains a healthy voter', async ({ page, cluster }, info) => {
  await cluster.foundCouncil(info.outputPath('state'));
  for (const member of ['c', 'voter']) await cluster.register(member, 'db:5432');
  await page.goto(cluster.page);
  await expect(summaryRow(page, 'quorum', 'voter').locator(GREEN)).toHaveCount(1);
  await cluster.run('voter', 'services', 'report', 'db', 'critical', '--output', 'disk full');
  const expectCritical = async (locator) => {
    await expect(locator.locator('.verdict')).toHaveText('critical');
    await expect(locator.locator(GREEN)).toHaveCount(0);
  };
  const expectHealthyVoter = async (locator) => {
    await expect(locator).toHaveText('voter leader');
    await expect(locator.locator(GREEN)).toHaveCount(1);
  };
  await expectCritical(summaryRow(page, 'members', 'voter'));
  await expectHealthyVoter(summaryRow(page, 'quorum', 'voter'));
  await picture(page, 'overview-critical-check');
  await expect(page.locator('#members-summary .figure')).toHaveText('5 of 6 healthy');
  await problemLink(page, 'service db').click();
  await expectCritical(page.locator('#instances-list li').filter({ hasText: 'disk full' }));
  await tab(page, 'locks').click();
  await expectHealthyVoter(page.locator('#voters li'));
  await tab(page, 'diagnostics').click();
  await expectCritical(listed(page).filter({ hasText: 'voter' }));
  await expect(page.getByRole('option', { name: /^voter: critical/ })).toHaveClass('critical');
  await page.locator('#health').click();
  await page.getByRole('link', { name: '1 critical' }).click();
  await expect(page.locator('#members-body .name')).toHaveText(['voter']);
  await expectCritical(row(page, 'voter'));
  await expect(row(page, 'voter')).toContainText('db is critical');
  await row(page, 'voter').click();
  await expectCritical(page.locator('#detail .state'));
  await expect(page.locator('#timeline-list, #detail, #health').locator(GREEN)).toHaveCount(0);

  await cluster.run('voter', 'services', 'report', 'db', 'warning');
  await expect(page.locator('#detail .state .verdict')).toHaveText('warning');
  await cluster.run('voter', 'services', 'report', 'db');
  await expect(page.locator('#detail .state .verdict')).toHaveText('healthy');
});

test('a dead member is one problem, which links to the member', async ({ page, cluster }) => {
  for (const member of ['b', 'd']) await cluster.register(member, 'web:80');
  await page.goto(cluster.page);
  await expect(summaryRow(page, 'services', 'web')).toContainText('2 passing');
  await cluster.kill('d');
  await expect(summaryRow(page, 'members', 'd')).toHaveText('d dead');
  await expect(summaryRow(page, 'services', 'web')).toContainText('1 critical');
  await expect(problemLink(page, 'member d')).toHaveCount(1);
  await page.setViewportSize({ width: 390, height: 844 });
  await picture(page, 'overview-dead-390');
  await problemLink(page, 'member d').press('Enter');
  await expect(page.getByRole('region', { name: 'd', exact: true })).toBeFocused();
  await expect(page.locator('#detail .state')).toHaveText(/^dead for /);
  await expect(page.locator('#detail .decisions p').filter({ hasText: /^dead: / })).toHaveCount(1);
  await picture(page, 'member-dead');
});

test('an agent that is not a voter shows failed jobs and the loss of quorum', async ({ page, cluster }, info) => {
  await cluster.foundCouncil(info.outputPath('state'));
  await cluster.runJob('backup', '1d', 'true');
  await expect(cluster.runJob('report', '1d', 'false')).rejects.toThrow();
  await page.goto(cluster.page);
  await expect(page.locator('#quorum-summary')).toContainText('Has quorum, but cannot lose a voter');
  await problemLink(page, 'job report').click();
  await expect(column(page, 'Job')).toHaveText(['report']);
  await page.goBack();
  await cluster.kill('voter');
  await expect(page.locator('#quorum-summary .figure')).toHaveText('Quorum lost');
  await expect(page.locator('#problems [data-severity="critical"]')).toHaveCount(1);
  await expect(page.locator('#quorum-summary').locator(GREEN)).toHaveCount(0);
  await picture(page, 'overview-quorum-lost');
});

test.describe('in a simulated cluster', () => {
  test.use({ isAlone: true, refusal: 503 });

  test('findings link to their subject, fall back to their text, and are never markup', async ({ page, invent }) => {
    const invented = await invent(5);
    const finding = (type, names, more) => ({ kind: 'new_kind', severity: 'warning', members: [], text: 'Both.', subject: { type, names }, cause: '<b>Cause</b>\u202e.', fix: 'Run `mingle <img src=x>`.', ...more });
    await invented.serveFindings([
      finding('service', ['db']), finding('store', ['flags']), finding('job', ['<b>&view=x']), finding('council', []), finding('cluster', []), finding('constructor', ['x']),
      finding('member', ['node-2'], { fix: '' }),
      { kind: 'old_kind', severity: 'warning', members: ['node-3'], text: 'only text' },
      finding('member', ['node-1'], { severity: 'critical', fix_on: ['node-1'] }),
    ]);
    await page.goto(invented.page);
    await expect(page.locator('#health')).toHaveText('9 problems');
    await expect(problems(page)).toHaveCount(5);
    await page.getByRole('button', { name: 'Show all 9 problems' }).click();
    await expect(problems(page).locator('.cause')).toHaveText([...Array(7).fill('<b>Cause</b>\\u{202e}.'), 'Both.', 'only text']);
    await expect(problems(page).first().locator('.fix')).toHaveText(/^On node-1: Run /);
    await expect(problems(page).first().locator('.fix code')).toHaveText('mingle <img src=x>');
    expect(await problems(page).getByRole('link').evaluateAll((links) => links.map((link) => link.hash))).toEqual([
      '#view=members&member=node-1', '#view=services&key=db', '#view=store&store=flags', '#view=locks&key=%3Cb%3E%26view%3Dx', '#view=locks',
      '#view=members&member=node-2', '#view=members&member=node-3',
    ]);
    await expect(summaryRow(page, 'members', 'node-1').locator('.verdict')).toHaveText('critical');
    await expect(page.locator('img, b')).toHaveCount(0);
    // The two problems without a link look the same, and a redraw must keep both.
    invented.setState(4, 'suspect');
    await expect(page.locator('#health')).toHaveText('10 problems');
    await expect(problems(page)).toHaveCount(10);
  });

  test('nothing looks healthy while the checks are unknown', async ({ page, invent }) => {
    const invented = await invent(5);
    await invented.serveFindings([]);
    await page.goto(invented.page);
    await expect(page.locator('#health')).toHaveText('No problems');
    invented.serve('/v1/services', { detail: 'busy' }, 503);
    await expect(page.locator('#health')).toHaveText('Health unknown');
    await expect(page.locator('#problems-failure')).toContainText('busy');
    await expect(page.locator('#members-summary .figure')).toHaveText('5 of 5 alive');
    await expect(page.locator('#overview').locator(GREEN)).toHaveCount(0);
    invented.serveInstances([]);
    await expect(page.locator('#members-summary .figure')).toHaveText('5 of 5 healthy');
  });

  test('a suspect or dead member is a problem before the agent reports a finding', async ({ page, invent }) => {
    const invented = await invent(5);
    await invented.serveFindings([]);
    await page.goto(invented.page);
    await expect(page.locator('#health')).toHaveText('No problems');
    for (const state of ['suspect', 'dead']) {
      invented.setState(1, state);
      await expect(problems(page).locator('.cause')).toHaveText([`node-1 is ${state}.`]);
    }
  });

  test('a failure that moves to another member is noticed, although the counts stay the same', async ({ page, invent }) => {
    const invented = await invent(2);
    await page.goto(invented.page);
    for (const [bad, good] of [['node-0', 'node-1'], ['node-1', 'node-0']]) {
      invented.serveInstances([{ service: 'db', member: bad, status: 'critical' }, { service: 'db', member: good }]);
      await expect(page.locator('#members-summary li')).toHaveText([`${bad} db is critical critical`, `${good} healthy`]);
    }
  });

  test('a voter is critical for a problem of its agent, but not for a node check', async ({ page, invent }) => {
    const invented = await invent(3);
    invented.voters = ['node-0', 'node-1', 'node-2'];
    invented.serve('/v1/council', { voters: invented.voters.map((name) => ({ name, problem: null })), leader: 'node-0', held: [], runs: [] });
    const finding = (kind, severity, name) => ({ kind, severity, members: [name], subject: { type: 'member', names: [name] }, text: kind });
    await invented.serveFindings([finding('disk_failing', 'critical', 'node-1'), finding('node_check_critical', 'warning', 'node-2')]);
    await page.goto(invented.page);
    await expect(page.locator('#quorum-summary li')).toHaveText(['node-0 leader', 'node-1 follower critical', 'node-2 follower']);
  });

  test('300 members are summarised with the worst first', async ({ page, invent }) => {
    const invented = await invent(300);
    const services = ['api', 'auth', 'billing', 'cache', 'mail', 'postgres', 'queue', 'search', 'web', 'worker'];
    const statusAt = (place) => (place % 50 === 15 || place === 200 ? 'critical' : place === 7 ? 'warning' : 'passing');
    invented.serveInstances(Array.from({ length: 300 }, (_, place) => ({ service: services[place % 10], member: `node-${place}`, status: statusAt(place) })));
    for (const [place, state] of [[200, 'dead'], [201, 'suspect']]) invented.setStateSilently(place, state);
    invented.voters = ['node-0', 'node-1', 'node-15', 'node-200', 'node-3'];
    invented.serve('/v1/council', { voters: invented.voters.map((name) => ({ name, problem: name === 'node-200' ? 'unreachable' : null })), leader: 'node-1', held: [], runs: [] });
    invented.serve('/v1/members/node-15/why', { hints: [], timeline: [], ourselves: [], dropped: null });
    await invented.serveFindings([{ kind: 'member_dead', severity: 'warning', members: ['node-200'], text: 'node-200 is dead.' }]);
    for (const [width, height] of [[1280, 900], [390, 844]]) {
      await page.setViewportSize({ width, height });
      await page.goto(`${invented.page}/#`);
      await expect(page.locator('.card .figure')).toHaveText(['292 of 300 instances passing', '291 of 300 healthy', '4 of 5 voters voting']);
      await expect(page.locator('#members-summary .verdict')).toHaveText([...Array(6).fill('critical'), 'dead']);
      await expect(problems(page)).toHaveCount(5);
      await expect(problemLink(page, '3 more members')).toBeVisible();
      await picture(page, `300-overview-${width}`, { fullPage: true });
      await page.getByRole('link', { name: 'All 300 members' }).click();
      await expect(page.locator('#members-body .name').first()).toHaveText('node-15');
      await picture(page, `300-members-${width}`);
      await row(page, 'node-15').click();
      await expect(page.locator('#member-services .instance-head')).toHaveText(['postgres critical']);
      await picture(page, `300-member-${width}`);
      await page.keyboard.press('Escape');
      await tab(page, 'diagnostics').click();
      await expect(page.locator('.map path.critical')).toHaveCount(6);
      await picture(page, `300-diagnostics-${width}`);
    }
  });
});
