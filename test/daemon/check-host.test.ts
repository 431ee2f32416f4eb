// shoald --check as people run it.
import { type AddressInfo, createServer } from 'node:net'
import test from 'ava'
import { requiredPorts } from '../../src/daemon/check-host.js'
import type { Finding } from '../../src/host-check/index.js'
import { SHOALD } from '../support/programs.js'
import { type Result, run } from '../support/run.js'

const check = (...flags: string[]): Promise<Result> =>
  run(SHOALD, ['--data-root', '/nonexistent/shoal', '--check', ...flags])

test('--check names what is in the way, and ends with status 1 only then', async (t) => {
  const server = createServer()
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  t.teardown(() => server.close())
  const { port } = server.address() as AddressInfo
  const taken = await check('--json', '-H', `tcp://127.0.0.1:${port}`)
  t.is(taken.status, 1, taken.stderr)
  const faults = (JSON.parse(taken.stdout) as Finding[]).filter((f) => f.severity === 'fault')
  t.regex(
    faults.map((f) => f.message).join('\n'),
    new RegExp(`port ${port}/tcp, for the API, is taken by .*\\(process ${process.pid}\\); .* --host`),
  )
  const free = await check('--verbose')
  t.regex(free.stdout, /^ok: ports: /m)
  t.is(/^ok: nftables: /m.test(free.stdout), process.getuid!() === 0, free.stdout)
  t.is(free.status, /^fault: /m.test(free.stdout) ? 1 : 0)
})

test('--json and --verbose without --check are refused', async (t) => {
  const { status, stderr } = await run(SHOALD, ['--json'])
  t.is(status, 1)
  t.regex(stderr, /--json requires --check/)
})

test('a port is needed now or only once there is a swarm', (t) => {
  const o = { hosts: ['unix:///run/x', 'tcp://127.0.0.1:2375'], tls: false, metricsAddr: ':9323' }
  const ports = (swarm: Parameters<typeof requiredPorts>[1]): string[] =>
    requiredPorts(o, swarm).map((p) => `${p.port}${p.isForLater ? ' later' : ''}`)
  t.deepEqual(ports(null), ['2375', '9323', '2377 later', '4789 later'])
  t.deepEqual(ports({ isManager: false, listen: '0.0.0.0:2377' }), ['2375', '9323', '2377 later', '4789'])
  t.deepEqual(ports({ isManager: true, listen: '0.0.0.0:3000' }), ['2375', '9323', '3000', '4789'])
})
