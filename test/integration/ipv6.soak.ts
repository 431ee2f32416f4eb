// npm run soak -- ipv6: hosts that have only IPv6, with the WireGuard data path, images, volumes and leases, the lab's
// faults, and the demonstration.
import assert from 'node:assert/strict'
import { PEER_PORT } from '../../src/worker/images/options.js'
import { SHOAL } from '../lab/support.js'
import { run } from '../support/run.js'
import { type Capture, DataPathLab, PAYLOAD, step } from './data-path-lab.js'
import { until } from './support.js'

const lab = new DataPathLab('ipv6soak', '10.84.7')
const HOSTS = ['w1', 'w2']
const WAIT_S = 180
const PUBLISHED_PORT = 18407

/** Never pushed, so nodes get it from each other. */
const IMAGE = '[fd00:10:84:7::254]:5000/app'

let capture: Capture | undefined

try {
  await step('images, ports, domains and names work without IPv4, fragments or clear text', async () => {
    await lab.up(`ipv6-only: true
data-path: wireguard
gateway: true
hosts: { m1: {}, w: { count: 2 } }
publish: ["${PUBLISHED_PORT}:8012"]
links: [{ between: [w1, w2], rate: 500mbit, mtu: 1500 }]`)
    capture = await lab.capture()
    await lab.makeImage('w1', 'app')
    await lab.shoal('w1', 'tag', 'app', IMAGE)
    await lab.shoal('m1', 'network', 'create', '--driver', 'overlay', 'app')
    for (const host of HOSTS)
      await lab.serve('m1', host, IMAGE, '--domain', `${host}.test`, '--label', 'shoal.domain.tls=none')
    assert.equal(await lab.inTask('w2', 'cat', '/origin'), `${PAYLOAD} from w1 app`)
    for (const by of ['port', 'name'] as const) await lab.connects(HOSTS, by)
    await lab.answers('m1', 'w2', 'domain')
    assert.match(
      await lab.inTask('w1', 'ping', '-c1', '-W30', '-s', String(1370 - 28), 'tasks.on-w2'),
      /1 packets received/,
    )
    assert.equal(await lab.shoal('m1', 'network', 'doctor'), '')
    await capture.stop()
    assert.ok(!capture.hasPayload())
    assert.deepEqual(await capture.packets('(ip and not igmp) or ip6[6] == 44'), [])
    assert.notEqual(
      (await capture.packets(`tcp src port ${PEER_PORT} and greater 1000`)).length,
      0,
      'the image came directly',
    )
  })

  await step('a task reaches an outside server', async () => {
    assert.equal(await lab.inTask('w1', 'wget', '-qO-', `http://${lab.lab.plan.registry}/v2/`), '{}')
  })

  await step('a one-way partition lets neighbour discovery pass', async () => {
    const { address } = lab.host('w2')
    await lab.ok('partition', '--one-way', 'w2', 'w1')
    await lab.on('w1', 'ip', 'neighbour', 'flush', 'dev', 'eth0')
    await assert.rejects(lab.on('w1', 'curl', '-sg', '--noproxy', '*', '-m', '2', `http://[${address}]:8013/`))
    assert.match(await lab.on('w1', 'ip', 'neighbour', 'show', address), /REACHABLE/)
    await lab.ok('heal')
  })

  await step('a volume moves, is armed, and fails over by itself', async () => {
    const labels = ['size=256M', 'standby=2s', 'failover.max-loss=5m'].map((label) => `volume-label=shoal.${label}`)
    const flags = ['--name', 'db', '--no-resolve-image', '--stop-signal', 'KILL', '--constraint', 'node.role==worker']
    const mount = [
      '--mount',
      `source=data,target=/data,${labels.join()}`,
      '--hostname',
      '{{.Node.Hostname}}',
      '-p',
      '9000:80',
    ]
    const script = 'hostname >>/data/index.html; sync; exec httpd -f -h /data'
    await lab.shoal('m1', 'service', 'create', '-d', ...flags, ...mount, IMAGE, 'sh', '-c', script)
    const writers = (count: number): Promise<string[]> =>
      until(`${count} tasks have written`, WAIT_S, async () => {
        const page = await lab.on('m1', 'curl', '-sf', '--noproxy', '*', '-m', '3', 'http://127.0.0.1:9000/')
        const names = page.trim().split('\n')
        return names.length >= count && names
      })
    const first = (await writers(1))[0]!
    const second = HOSTS.find((host) => host !== first)!
    await lab.shoal('m1', 'volume', 'move', 'data', second)
    assert.deepEqual(await writers(2), [first, second])
    await until('the volume is armed', WAIT_S, async () =>
      /(?<!not )\barmed/.test(await lab.shoal('m1', 'volume', 'ls', '--cluster')),
    )
    await lab.ok('kill', second)
    assert.deepEqual(await writers(3), [first, second, first])
    await lab.ok('start', second)
    await lab.connects(HOSTS, 'name')
  })

  await step("the lab's published port goes to the next host when the first is off", async () => {
    await lab.ok('kill', 'm1')
    const { stdout } = await run('curl', ['-s', '--noproxy', '*', '-m', '30', `http://127.0.0.1:${PUBLISHED_PORT}/`])
    assert.match(stdout, /It swims/)
  })

  await step('the demonstration passes', async () => {
    await lab.run('down')
    const flags = ['--once', '--ipv6-only', '--name', lab.name, '--subnet', lab.subnet]
    const { status, stdout } = await run(SHOAL, ['lab', 'demo', ...flags], { timeout: 800_000 })
    assert.equal(status, 0, stdout)
    assert.match(stdout, /w2 \(fd00:10:84:7::15\): It swims/)
  })
} finally {
  await capture?.stop()
  await lab.close()
}
