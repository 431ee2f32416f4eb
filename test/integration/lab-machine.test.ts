// What a lab does to its machine. The "machine" is a process with a network and a mount namespace of its own, and its
// "internet" is the switch of another lab, with that lab's registry.
import { type ChildProcess, spawn } from 'node:child_process'
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { closeSync, existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { systemClock } from '../../src/common/index.js'
import { netnsPath } from '../../src/lab/kernel.js'
import { native } from '../../src/lab/native.js'
import { LabCommand } from '../lab/support.js'
import { run, start } from '../support/run.js'
import { type Lab, lab, labDir, ok, until, webImage } from './support.js'

const ONE_HOST = ['--managers', '1', '--workers', '0']
let outer: Lab
let image: string
let archive: string
let machine: ChildProcess
let netns: string
let enter: string[]
let command: LabCommand

const onMachine = async (script: string): Promise<string> =>
  (await run(enter[0]!, [...enter.slice(1), 'sh', '-c', script])).stdout
/** Links, routes, rules, forwarding, listening ports and the lab's mounts, namespaces and cgroups. */
const machineState = async (): Promise<string[]> => [
  await onMachine(
    'ip -o link | cut -d: -f2; ip -4 route; nft list ruleset; grep . /proc/sys/net/ipv4/conf/*/forwarding; ss -Hltn',
  ),
  ...(readFileSync(`/proc/${machine.pid}/mountinfo`, 'utf8').match(/\S*labnet\S*/g) ?? []),
  ...command.kernelObjects(),
]

test.before(async (t) => {
  t.timeout(300_000)
  outer = await lab('labout', '10.93.53', 1, 0)
  const m1 = outer.host('m1')
  image = await webImage(outer, m1)
  archive = join(outer.plan.dir, 'web.tar')
  await ok(m1, 'save', '-o', archive, image)
  await outer.stopDaemon(m1)
  netns = netnsPath(m1.netns)
  const conf = join(outer.plan.dir, 'resolv.conf')
  writeFileSync(conf, 'nameserver 127.0.0.53\n')
  const setUp =
    'mount --bind "$0" /etc/resolv.conf; nft flush ruleset; echo 0 >/proc/sys/net/ipv4/ip_forward; echo; read -r _'
  machine = spawn('nsenter', [
    `--net=${netns}`,
    'unshare',
    '--mount',
    '--propagation',
    'slave',
    'sh',
    '-ec',
    setUp,
    conf,
  ])
  await once(machine.stdout!, 'data')
  enter = ['nsenter', `--target=${machine.pid}`, '--net', '--mount']
  command = new LabCommand('labnet', '10.93.54', enter)
  await command.run('down')
})
test.after.always(async () => {
  await command?.close()
  machine?.kill()
  await outer?.down()
})

test.serial(
  'a routed subnet, a port in use, too little memory and a missing image are refused before anything starts',
  async (t) => {
    const before = await machineState()
    t.regex(
      await command.refused('up', '--internet', '--subnet', outer.plan.subnet),
      /overlaps this machine's route to 10.93.53.0\/24 on eth0/,
    )
    const socket = await native().netSocket(netns, { protocol: 'tcp', address: '127.0.0.1', port: 8080, listen: true })
    t.regex(await command.refused('up', '--publish', '8080:80'), /^cannot publish 127.0.0.1:8080: the port is in use/)
    closeSync(socket)
    t.regex(await command.refused('up', '--memory', '100t'), /^not enough memory: the hosts need 500TiB/)
    writeFileSync(join(command.dir, 'lab.yaml'), 'hosts: { m1: {} }\nimages: [app]')
    t.regex(await command.refused('up', '--file', join(command.dir, 'lab.yaml')), /^cannot load image app: /)
    t.false(existsSync(labDir(command.name)))
    t.deepEqual(await machineState(), before)
  },
)

test.serial('with --internet hosts resolve names and pull, despite a firewall; down undoes all of it', async (t) => {
  await onMachine('iptables -P FORWARD DROP')
  const before = await machineState()
  const dns = createSocket('udp4').bind({
    fd: await native().netSocket(netns, { protocol: 'udp', address: '127.0.0.53', port: 53 }),
  })
  t.teardown(() => dns.close())
  // Answers queries for IPv4 addresses with that of the registry.
  dns.on('message', (query, { port, address }) => {
    const end = query.indexOf(0, 12) + 5
    const isA = query.readUInt16BE(end - 4) === 1
    const head = [0x81, 0x80, 0, 1, 0, Number(isA), 0, 0, 0, 0]
    const answer = isA ? [0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 60, 0, 4, 10, 93, 53, 254] : []
    dns.send(Buffer.from([...query.subarray(0, 2), ...head, ...query.subarray(12, end), ...answer]), port, address)
  })
  const file = join(command.dir, 'lab.yaml')
  writeFileSync(file, `hosts: { m1: { settings: { insecure-registries: ['registry.test:5000'] } } }`)
  await command.ok('up', '--file', file, '--internet', '--subnet', command.subnet, '--publish', '8080:80')
  const fetched = await command.ok(
    'exec',
    'm1',
    'docker',
    'run',
    '--rm',
    'registry.test:5000/web:1',
    'wget',
    '-qO-',
    'http://registry.test:5000/v2/',
  )
  t.is(fetched, '{}')
  t.is(await command.ok('load', archive), `loaded ${archive} on m1`)
  await command.ok('exec', 'm1', 'docker', 'image', 'inspect', image)
  await command.ok('down')
  const withoutCounters = (state: string[]): string[] => state.map((text) => text.replace(/packets \d+ bytes \d+/g, ''))
  t.deepEqual(withoutCounters(await machineState()), withoutCounters(before))
  await onMachine('nft flush ruleset')
})

test.serial('an up that is killed at any step leaves nothing', async (t) => {
  const before = await machineState()
  const steps = ['lab.json', 'etc.hosts', 'relay.log', 'm1/shoald.log', 'm1/shoald.pid']
  for (const step of steps) {
    const args = [
      '--swarm',
      '--internet',
      '--publish',
      '8080:80',
      '--subnet',
      command.subnet,
      '--memory',
      '1g',
      ...ONE_HOST,
    ]
    const { running, done } = start(...command.words('up', ...args), { env: command.env })
    // Polls often, since the early steps take milliseconds.
    while (!existsSync(join(labDir(command.name), step)) && running.exitCode === null) await systemClock.sleep(2)
    running.kill('SIGKILL')
    await done
    // On a busy machine the signal can come after the last step.
    const record = await run('cat', [join(labDir(command.name), 'lab.json')])
    if (record.stdout.includes('"isIncomplete": false')) await command.ok('down')
    await until(`the lab is removed after ${step}`, 120, async () => !existsSync(labDir(command.name)))
    t.deepEqual(await machineState(), before, step)
  }
})
