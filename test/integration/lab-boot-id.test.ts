import { readFileSync } from 'node:fs'
import test from 'ava'
import { bootIdFile } from '../../src/lab/host-power.js'
import { until } from '../support/until.js'
import { lab } from './support.js'

test('a host without containers gets a new boot id from a power failure, but not from a restart of its daemon', async (t) => {
  t.timeout(120_000)
  const l = await lab('labboot', '10.93.153', 1, 0)
  t.teardown(() => l.down())
  const host = l.host('m1')
  const bootId = () => readFileSync(bootIdFile(host), 'utf8')
  const first = bootId()

  await l.stopDaemon(host)
  // `stopDaemon` waits only for the daemon, and not for its child processes.
  await until('no process is left', () => !l.isPoweredOn(host))
  await l.start(host)
  t.is(bootId(), first)

  await l.kill(host)
  await l.start(host)
  t.not(bootId(), first)
})
