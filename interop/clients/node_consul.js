// The calls of node-consul for the agent, the catalogue and health. Its package has no tests of its own.

const assert = require('node:assert/strict');
const { once } = require('node:events');
const { test } = require('node:test');
const Consul = require('consul');

const consul = new Consul({ host: '127.0.0.1' });
const { agent, catalog, health } = consul;
const statuses = (checks) => Object.fromEntries(Object.values(checks).map((it) => [it.CheckID, it.Status]));

test('the agent describes itself', async () => {
  const { Config, Member } = await agent.self();
  assert.deepEqual([Config.Datacenter, Config.NodeName, Member.Addr], ['dc1', 'n1', '127.0.0.1']);
  assert.deepEqual((await agent.members()).map((it) => [it.Name, it.Status]), [['n1', 1]]);
  assert.deepEqual(await catalog.datacenters(), ['dc1']);
  assert.deepEqual((await catalog.nodes('dc1')).map((it) => it.Address), ['127.0.0.1']);
});

test('a check of the node takes reports', async () => {
  await agent.check.register({ name: 'disk', ttl: '1h' });
  assert.deepEqual(statuses(await agent.checks()), { disk: 'critical' });
  for (const [verb, disk] of [['pass', 'passing'], ['warn', 'warning'], ['fail', 'critical']]) {
    await agent.check[verb]({ id: 'disk', note: verb });
    assert.equal((await agent.check.list()).disk.Output, verb);
    assert.deepEqual(statuses(await health.node('n1')), { serfHealth: 'passing', disk });
  }
  await agent.check.deregister('disk');
  assert.deepEqual(await agent.checks(), {});
});

test('a service is registered, found and removed', async () => {
  const check = { http: 'http://127.0.0.1:8500/v1/status/leader', interval: '1s', notes: 'a note', status: 'passing' };
  const taggedAddresses = { wan: { address: '192.0.2.1', port: 8 } };
  await agent.service.register({ name: 'web', address: 'web.example.org', tags: ['a'], taggedAddresses, check });
  assert.equal((await agent.services()).web.Address, 'web.example.org');
  assert.equal((await health.checks('web'))[0].Notes, 'a note');
  assert.deepEqual((await catalog.service.list()).web, ['a']);
  assert.deepEqual((await catalog.node.services('n1')).Services.web.Tags, ['a']);
  assert.deepEqual((await catalog.service.nodes('web')).map((it) => it.Node), ['n1']);
  const [{ Checks }] = await health.service({ service: 'web', passing: true, filter: 'a in Service.Tags' });
  assert.deepEqual(statuses(Checks), { serfHealth: 'passing', 'service:web': 'passing' });
  await agent.service.deregister('web');
  assert.deepEqual(await agent.service.list(), {});
});

test('maintenance ends the traffic, and a watch sees that', async () => {
  await agent.service.register('db');
  const watch = consul.watch({ method: health.service, options: { service: 'db', passing: true } });
  const until = async (count) => {
    while ((await once(watch, 'change'))[0].length !== count);
  };
  await until(1);
  for (const [id, set] of [
    ['_node_maintenance', (enable) => agent.maintenance({ enable })],
    ['_service_maintenance:db', (enable) => agent.service.maintenance({ id: 'db', enable })],
  ]) {
    await Promise.all([until(0), set(true)]);
    assert.deepEqual(statuses(await health.state('critical')), { [id]: 'critical' });
    await Promise.all([until(1), set(false)]);
    assert.deepEqual(statuses(await health.state('any')), { serfHealth: 'passing' });
  }
  watch.end();
});
