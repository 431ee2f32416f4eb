// The system's reservation and the reports of shortages, on this machine's cgroups.
import { totalmem } from 'node:os'
import test from 'ava'
import { GATEWAY_NAME } from '../../src/common/rules/gateway.js'
import { cgroupMounts } from '../../src/runtime/index.js'
import { readContainerCounters } from '../../src/worker/pressure/counters.js'
import { requireProgram } from '../support/skip.js'
import { succeeds } from './backup-kit.js'
import { call, initSwarm, lab, ok, until, webImage } from './support.js'

const LEFT_BYTES = 96 * 2 ** 20

test('containers share what the reservation leaves, the gateway is outside, and a leak is named', async (t) => {
  requireProgram('haproxy')
  const l = await lab('reserved', '10.105.1', 1, 0, ['--system-reserved', String(totalmem() - LEFT_BYTES)])
  t.teardown(() => l.down())
  const host = l.host('m1')
  const countersOf = async (group: string) =>
    readContainerCounters(await cgroupMounts(), `${host.cgroup}/containers/${group}`)
  const all = (await countersOf('docker'))!
  t.is(all.memoryLimitBytes, LEFT_BYTES)

  await initSwarm(host)
  const image = await webImage(l, host)
  const leak = ['sh', '-c', 'dd if=/dev/zero of=/dev/null bs=200M count=1; sleep 600']
  await ok(host, 'service', 'create', '--detach', '--name', 'leaky', image, ...leak)
  await succeeds(host, ['gateway', 'enable'])
  const { Cause } = await until('the node reports the shortage', 120, async () => {
    const { Problems } = await call<{ Problems: { Kind: string; Cause: string }[] }>(
      host.socket,
      'GET',
      '/shoal/status',
    )
    return Problems.find(({ Kind }) => Kind === 'memory_pressure')
  })
  t.regex(Cause, /service leaky grew .* of 96MiB/)
  t.regex(await succeeds(host, ['service', 'explain', 'leaky']), /^leaky\.1/m)
  const task = await ok(host, 'ps', '--quiet', '--no-trunc', '--filter', 'name=leaky')
  t.like(await countersOf(`docker/${task}`), { pidsLimit: Math.floor(all.pidsLimit / 2), oomKills: 1 })
  await until('the gateway runs outside of the limits', 120, async () =>
    countersOf(await ok(host, 'inspect', '--format', '{{.Id}}', GATEWAY_NAME)),
  )
})
