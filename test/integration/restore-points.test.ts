// The commands for restore points, sealed copies and rehearsals, on one host with real btrfs.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import test from 'ava'
import { requireBtrfs } from '../support/btrfs.js'
import {
  REBOOT_VOLUME,
  REPORTS_AFTER_REBOOT,
  rebootStackFile,
  reportsAfterReboot,
} from '../support/restart-contract.js'
import { daemonLogs, fails, inTask, shoal, succeeds } from './backup-kit.js'
import { storedDescriptions } from './stored-descriptions.js'
import { type LabHost, lab, swarm, until, webImage } from './support.js'

let cluster: Awaited<ReturnType<typeof lab>>
let host: LabHost
let image: string
const run = (line: string, input = ''): Promise<string> => succeeds(host, line.split(' '), input)

test.serial.before(requireBtrfs)
test.serial.before(async (t) => {
  t.timeout(300_000)
  cluster = await lab('ipoints', '10.101.7', 1, 0)
  host = cluster.plan.hosts[0]!
  await swarm(cluster)
  image = await webImage(cluster, host)
})
test.afterEach.always((t) => {
  if (!t.passed) t.log(daemonLogs(cluster).slice(-6000))
})
test.after.always(() => cluster?.down())

/** The service writes a last row as it stops. */
const stackFile = (image: string, script: string): string => `
x-labels: &labels { shoal.group: data, shoal.size: 256M, shoal.restore-points: 1d }
services:
  app:
    image: ${image}
    volumes: [db:/db, files:/files]
    entrypoint: [sh, -c, "trap 'echo last >>/db/rows; exit' TERM; ${script}; sleep 1d & wait"]
    deploy: { update_config: { monitor: 1s } }
volumes: { db: { labels: *labels }, files: { labels: *labels } }
`

test.serial(
  'a rollback with data has every write of the former release, and its point can be read and copied',
  async (t) => {
    t.timeout(600_000)
    await run('stack deploy -c - shop', stackFile(image, 'true'))
    await inTask(host, 'shop_app', 'echo order >/db/rows; echo invoice >/files/1')
    await run('stack deploy -c - shop', stackFile(image, 'rm /db/rows /files/1'))

    const [, point] = /^(\w+) .* before deploy +1$/m.exec(await run('volume points shop_db'))!
    t.is(await run(`volume files -q --point ${point} shop_files`), '1')
    await run(`volume restore --point ${point} --as test_data.group shop_data.group`)
    t.is(await run('volume files -q test_db'), 'rows')

    await fails(host, ['stack', 'rollback', '--with-data', 'shop'], /nothing was changed: confirm, or use --force/)
    t.regex(await run('stack rollback --with-data shop', 'y\n'), /discards .* minute.*rollback --with-data shop 2$/s)
    t.is(await inTask(host, 'shop_app', 'cat /db/rows /files/1'), 'order\nlast\ninvoice')
  },
)

test.serial("a sealed copy has production's data, and reaches nothing that production does", async (t) => {
  t.timeout(600_000)
  const outside = `${cluster.plan.subnet}.254`
  const netns = `--net=/run/netns/${cluster.plan.switchNetns}`
  const server = spawn('nsenter', [netns, process.execPath, 'build/test/integration/outside-server.js', outside], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  t.teardown(() => void server.kill())
  const lines = createInterface(server.stdout)
  const [tcpPort] = await once(lines, 'line')
  const heard: string[] = []
  lines.on('line', (line) => heard.push(line))
  const serve = 'exec busybox httpd -f -p 80 -h /db'
  const app = { image, entrypoint: ['sh', '-c', serve], stop_signal: 'KILL', restart: 'always', volumes: ['db:/db'] }
  const file = JSON.stringify({
    services: {
      app: {
        ...app,
        ports: ['8080:80', '5353:5353/udp'],
        dns: [outside],
        deploy: { update_config: { monitor: '1s' } },
      },
    },
    volumes: { db: { name: 'orders' } },
    'x-shoal': { volume_labels: { 'shoal.size': '256M' } },
  })
  await run('deploy -f - -p store', file)
  const address = await inTask(
    host,
    'store_app',
    "echo order >/db/rows; busybox nslookup -type=a tasks.store_app | busybox sed -n 's/^Address: *//p' | busybox tail -1",
  )
  await run('deploy -f - -p staging --copy-of store', file)
  t.is(await inTask(host, 'staging_app', 'cat /db/rows; echo test >/db/rows'), 'order')
  t.is(await inTask(host, 'store_app', 'cat /db/rows'), 'order')

  // Nothing listens on the published UDP port, so the kernel counts what arrives there.
  const datagrams = (): Promise<string> =>
    inTask(host, 'store_app', "busybox awk '/^Udp: [0-9]/ { print $3 }' /proc/net/snmp")
  const reached = async (stack: string): Promise<string[]> => {
    const probes = {
      host: `busybox nc ${host.address} 2377 -e /bin/true`,
      'published-tcp': `busybox wget -qO- http://${host.address}:8080/rows`,
      production: `busybox wget -qO- http://${address}/rows`,
      itself: 'busybox wget -qO- http://app/rows',
    }
    const script = [
      ...Object.entries(probes).map(
        ([name, probe]) => `(busybox timeout 10 sh -c '${probe}' >/dev/null 2>&1 && echo ${name}) &`,
      ),
      `echo tcp-${stack} | busybox timeout 10 busybox nc ${outside} ${tcpPort} >/dev/null 2>&1 &`,
      `busybox timeout 2 busybox nslookup -type=a probe. ${host.address}:5353 >/dev/null 2>&1 &`,
      `busybox nslookup -type=a udp-${stack}.test ${outside} >/dev/null 2>&1 &`,
      `busybox nslookup -type=a dns-${stack}.test >/dev/null 2>&1; wait`,
    ]
    const before = await datagrams()
    const answered = (await inTask(host, `${stack}_app`, script.join('\n'))).split('\n')
    if ((await datagrams()) !== before) answered.push('published-udp')
    return [...new Set([...answered, ...heard.splice(0).map((text) => text.replace(`-${stack}`, ''))])].sort()
  }
  t.deepEqual(await reached('store'), [
    'dns',
    'host',
    'itself',
    'production',
    'published-tcp',
    'published-udp',
    'tcp',
    'udp',
  ])
  t.deepEqual(await reached('staging'), ['itself'])
  await run('deploy -f - -p staging --open', file)
  t.deepEqual(await reached('staging'), ['dns', 'host', 'itself', 'published-tcp', 'published-udp', 'tcp', 'udp'])

  await run('stack rm --volumes staging')
  t.notRegex((await run('volume ls --cluster')) + (await run('network ls')), /staging/)
})

test.serial('a rehearsed release fails on the copy, is undone in production with its data, or goes live', async (t) => {
  t.timeout(600_000)
  const release = (script: string): string =>
    JSON.stringify({
      services: {
        app: {
          ...{ image, stop_signal: 'KILL', restart: 'always', volumes: ['db:/db'] },
          entrypoint: ['sh', '-c', `${script}; exec busybox httpd -f -p 80 -h /db`],
          labels: { 'shoal.domain': 'books.internal:80', 'shoal.domain.check': '/rows' },
          deploy: { update_config: { monitor: '1s' }, rollback_config: { monitor: '1s' } },
        },
      },
      volumes: { db: {} },
      'x-shoal': { volume_labels: { 'shoal.size': '256M', 'shoal.restore-points': '1d' } },
    })
  const rehearse = (script: string) => shoal(host, 'deploy -f - -p books --rehearse'.split(' '), release(script))
  await run('gateway enable')
  await run('deploy -f - -p books', release('echo started >>/db/rows'))

  const failed = await rehearse('rm /db/rows; echo no such column; exit 1')
  t.regex(failed.stderr, /has failed on a copy of the data.*no such column/s)
  // Only production has a default route.
  const undone = await rehearse('busybox ip route | busybox grep default && rm /db/rows && exit 1')
  t.regex(undone.stderr, /The data is as before the deploy/)
  const passed = await rehearse('echo migrated >>/db/rows')
  t.deepEqual([failed.status, undone.status, passed.status], [1, 1, 0], passed.stderr)
  t.is(await inTask(host, 'books_app', 'cat /db/rows'), 'started\nstarted\nmigrated')
  await until(
    'no copy is left',
    60,
    async () => !/rehearsal/.test((await run('volume ls --cluster')) + (await run('network ls'))),
  )
})

test.serial('after a reboot, the daemon reports a volume and its points as the simulated one does', async (t) => {
  t.timeout(600_000)
  for (const release of [1, 2]) await run('stack deploy -c - reboot', rebootStackFile(image, release))
  const nodeId = await run('info --format {{.Swarm.NodeID}}')
  const points = (): Promise<string> => run(`volume points -q ${REBOOT_VOLUME}`).catch(() => '')
  await until('the volume has a point', 60, points)
  const task = await run('service ps -q --filter desired-state=running reboot_app')
  await cluster.kill(host)
  const before = await storedDescriptions(host, nodeId)

  await cluster.start(host)
  await until('the task is replaced, and the point is reported', 300, async () => {
    const tasks = await run(
      'service ps --filter desired-state=running --format {{.ID}}:{{.CurrentState}} reboot_app',
    ).catch(() => '')
    return tasks.includes(':Running') && !tasks.includes(task.slice(0, 12)) && (await points()) !== ''
  })
  await cluster.kill(host)
  const reports = reportsAfterReboot(before.at(-1)!, (await storedDescriptions(host, nodeId)).slice(before.length))
  t.log(reports)
  t.deepEqual(
    reports,
    REPORTS_AFTER_REBOOT.filter((report) => reports.includes(report)),
  )
  t.is(reports.at(-1), REPORTS_AFTER_REBOOT.at(-1))
})
