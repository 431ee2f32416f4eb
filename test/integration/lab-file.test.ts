// One lab from a file, through the commands that change it. The exercises are in test/integration/lab-exercises.test.ts.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { killAll, netnsPath, removeCgroup, startTicks, unmountBelow } from '../../src/lab/kernel.js'
import { WEB_IMAGE } from '../../src/lab/web-image.js'
import { bitsPerSecond, delivered } from '../lab/measure.js'
import { LabCommand, SHOAL } from '../lab/support.js'
import { freePort } from '../support/free-port.js'
import { run, start } from '../support/run.js'
import { requireProgram } from '../support/skip.js'
import { call, clock, DOCKER, Lab, type LabHost, labDir, ok, running, until, webImage } from './support.js'

const command = new LabCommand('labfile', '10.93.52')
let port: number
let image: string

const host = (name: string): LabHost => Lab.open(command.name, clock).host(name)
const on = (name: string, script: string): Promise<string> => command.ok('exec', name, 'sh', '-ec', script)
const page = async (): Promise<string> => (await run('curl', ['-sS', '-m', '60', `http://127.0.0.1:${port}/`])).stdout
const isServed = (): Promise<boolean> => until('the port is served', 120, async () => /It swims/.test(await page()))
const hostnames = async (): Promise<string[]> =>
  (await ok(host('m1'), 'node', 'ls', '--format', '{{.Hostname}}')).split('\n')
const imageId = async (name: string, reference: string): Promise<string> =>
  (await call<{ Id: string }>(host(name).socket, 'GET', `/images/${reference}/json`)).Id
const webImageId = (name: string): Promise<string> => imageId(name, WEB_IMAGE)
/** Saves the web image under another name, which no host keeps. */
async function saveAs(reference: string, file: string): Promise<void> {
  await on('m1', `docker tag ${WEB_IMAGE} ${reference}; docker save -o ${file} ${reference}; docker rmi ${reference}`)
}

function writeLabFile(hosts: string, more = ''): void {
  const text = `subnet: ${command.subnet}\npublish: ['${port}:8080']\nshared: [/mnt/nfs, 'source:/srv/source']\nhosts:\n${hosts}\n${more}`
  writeFileSync(join(command.dir, 'lab.yaml'), text)
}
const M1 = '  m1: { site: a }\n'

test.before(async (t) => {
  t.timeout(600_000)
  requireProgram('docker')
  await command.run('down')
  port = await freePort()
  mkdirSync(join(command.dir, 'source'))
  writeFileSync(join(command.dir, 'source/file'), 'of the machine')
  writeLabFile(`${M1}  w1: { site: b, labels: { disk: ssd, old: x }, cpus: 0.9, memory: 1g }`)
  await command.ok('up', '--file', 'lab.yaml')
  image = await webImage(Lab.open(command.name, clock), host('m1'))
})
test.after.always(() => command.close())

test.serial('the context reaches the swarm, whose nodes have the labels, limits and default settings', async (t) => {
  const format = '{{json .Spec.Labels}} {{.Description.Resources.NanoCPUs}} {{.Description.Resources.MemoryBytes}}'
  const r = await run(DOCKER, ['--context', command.name, 'node', 'inspect', '-f', format, 'w1'], { env: command.env })
  t.is(r.stdout + r.stderr, `{"disk":"ssd","old":"x","site":"b"} 900000000 ${2 ** 30}\n`)
  t.is(await ok(host('w1'), 'info', '-f', '{{.NCPU}} {{.MemTotal}} {{.LiveRestoreEnabled}}'), `1 ${2 ** 30} true`)
  t.regex(await command.ok('ls'), /^m1 +10.93.52.11 +manager +up +\d+ +unix:\S+ +a +leader$/m)
  t.regex(await command.ok('logs', 'w1'), /API listens/)
})

test.serial('commands without --name act on the lab of the context, except down', async (t) => {
  const env = { ...command.env, DOCKER_HOST: '', DOCKER_CONTEXT: command.name, SHELL: '/bin/sh' }
  const shoal = async (script: string): Promise<string> => {
    const { stdout, stderr } = await run('sh', ['-c', script, SHOAL], { env })
    return stdout + stderr
  }
  t.regex(await shoal('$0 lab ls'), /^m1 +10.93.52.11 /m)
  t.regex(await shoal('$0 lab ls --all'), /^labfile +running +2\/2 +10.93.52 +\*$/m)
  t.is(await shoal('echo hostname | $0 lab exec w1'), 'w1\n', 'without a command, exec runs a shell')
  // A failure must not remove the machine's lab "lab".
  if (!existsSync(labDir('lab'))) t.regex(await shoal('$0 lab down'), /add --name labfile or --name lab$/m)
  const watch = start(SHOAL, ['lab', 'watch'], { env })
  const [first] = await once(watch.running.stdout!, 'data')
  watch.running.kill()
  await watch.done
  t.regex(String(first), /^HOST .* LEADER +TIME\nm1 +up +leader .* \d{4}-\d\d-\d\dT[\d:.]+Z\n/)
})

test.serial("/srv is a host's own, for commands and for containers; shared directories are not", async (t) => {
  await on('w1', 'echo w1 >/srv/labfile; echo both >/mnt/nfs/file')
  t.is(await on('m1', 'hostname; ls /srv; cat /mnt/nfs/file /srv/source/file'), 'm1\nsource\nboth\nof the machine')
  t.is(await ok(host('w1'), 'run', '--rm', '-v', '/srv:/srv', image, 'cat', '/srv/labfile'), 'w1')
  t.false(existsSync('/srv/labfile'))
  await on('w1', 'mkdir /mnt/disk; mount -t tmpfs disk /mnt/disk; echo mounted >/mnt/disk/file')
  t.is(await ok(host('w1'), 'run', '--rm', '-v', '/mnt/disk:/disk', image, 'cat', '/disk/file'), 'mounted')
  t.false(readFileSync(`/proc/${command.daemonPid('w1')}/mountinfo`, 'utf8').includes(host('m1').execRoot))
})

test.serial('loss, rate and MTU are as asked, and faults are healed one at a time', async (t) => {
  const [m1, w1] = [host('m1'), host('w1')]
  await command.ok('link', 'a', 'b', '--loss', '10%', '--one-way')
  // The bound is 9 standard deviations.
  const loss = 1 - (await delivered(m1, w1, 20_000)) / 20_000
  t.true(Math.abs(loss - 0.1) < 0.02, `loss ${loss}`)
  t.is(await delivered(w1, m1, 200), 200)
  await command.ok('link', 'a', 'b', '--loss', '0', '--mtu', '1400', '--one-way')
  t.deepEqual([await delivered(m1, w1, 5, 1400), await delivered(m1, w1, 5, 1401)], [5, 0])
  await command.ok('link', 'm1', 'w1', '--rate', '8mbit')
  t.regex(await command.ok('ls'), /^1 +a -> b +loss 0%, mtu 1400\n2 +m1 <-> w1 +rate 8mbit$/m)
  await command.ok('heal', '1')
  // A busy machine can only lower the result, so a low one is measured again.
  const rate = await until('the rate is reached', 120, async () => {
    const measured = await bitsPerSecond(m1, w1, 3e6)
    if (measured < 0.8 * 8e6) throw new Error(`rate ${measured}`)
    return measured
  })
  t.true(rate < 1.2 * 8e6, `rate ${rate}`)
  t.log(`loss ${loss} for 0.1, rate ${Math.round(rate)} for 8000000`)
  await Lab.open(command.name, clock).partition(m1, w1, { oneWay: true })
  t.deepEqual([await delivered(m1, w1, 5), await delivered(w1, m1, 5)], [0, 5])
  await command.ok('heal', 'm1', 'w1')
  t.is(await delivered(m1, w1, 5), 5)
  const delay = await command.run('link', 'm1', 'w1', '--delay', '1ms')
  if (delay.status === 0) await command.ok('heal')
  else t.regex(delay.stderr, /^cannot apply delay or jitter: this kernel has no netem/)
  t.notRegex(await command.ok('ls'), /FAULT/)
})

test.serial(
  'run again, the file adds hosts, changes labels and deploys stacks; it asks before it removes',
  async (t) => {
    const stack = `services:\n  web:\n    image: \${IMAGE}\n    stop_signal: KILL\n    ports: ['8080:80']
    deploy: { placement: { constraints: [node.hostname==w1] }, restart_policy: { delay: 100ms }, update_config: { monitor: 100ms } }`
    writeFileSync(join(command.dir, 'stack.yaml'), stack)
    const stacks = `stacks: { app: { file: stack.yaml, environment: { IMAGE: '${image}' } } }\nsecrets: { key: { random: true } }`
    const w1 = '  w1: { site: b, labels: { disk: hdd }, cpus: 0.9, memory: 1g }\n'
    const daemon = command.daemonPid('w1')
    await saveAs('localhost/listed', 'listed.tar')
    writeLabFile(`${M1}${w1}  w2: {}`, `${stacks}\nimages: [listed.tar]`)
    await command.ok('up', '--file', 'lab.yaml')
    t.deepEqual(await hostnames(), ['m1', 'w1', 'w2'])
    t.is(await webImageId('w2'), await webImageId('m1'))
    for (const name of ['m1', 'w1', 'w2']) t.is(await imageId(name, 'localhost/listed'), await webImageId('m1'))
    t.is(await ok(host('m1'), 'node', 'inspect', '-f', '{{json .Spec.Labels}}', 'w1'), '{"disk":"hdd","site":"b"}')
    t.is(await ok(host('m1'), 'secret', 'ls', '--format', '{{.Name}}'), 'key')
    t.is(command.daemonPid('w1'), daemon)
    t.true(await isServed())
    // A setting that the daemon refuses fails the run, and the corrected file repairs the host.
    writeLabFile(`${M1}${w1}  w2: { settings: { frob: true } }`, stacks)
    t.regex(await command.refused('up', '--file', 'lab.yaml'), /the daemon of w2 exited during startup.*frob/)
    writeLabFile(`${M1}${w1}  w2: { role: manager, settings: { labels: [a=b] } }`, stacks)
    await command.ok('up', '--file', 'lab.yaml')
    t.is(await ok(host('w2'), 'info', '-f', '{{.Labels}} {{.Swarm.ControlAvailable}}'), '[a=b] true')
    writeLabFile(`${M1}${w1}`, stacks)
    t.regex(await command.refused('up', '--file', 'lab.yaml'), /the lab is unchanged/)
    await command.ok('up', '--file', 'lab.yaml', '--force')
    t.deepEqual(await hostnames(), ['m1', 'w1'])
    t.deepEqual(
      command.kernelObjects().filter((name) => /\bw2\b/.test(name)),
      [],
    )
  },
)

test.serial('the port is served while the host that it used is off; hosts that start at once are all up', async (t) => {
  await command.ok('add', 'w2', '--label', 'disk=nvme')
  t.is(await ok(host('m1'), 'node', 'inspect', '-f', '{{.Spec.Labels.disk}}', 'w2'), 'nvme')
  t.is(await webImageId('w2'), await webImageId('m1'))
  t.is(await imageId('w2', 'localhost/listed'), await webImageId('m1'))
  await command.ok('kill', 'w2')
  await saveAs('localhost/late', 'late.tar')
  t.regex(await command.ok('load', 'late.tar'), /on 2 hosts\n.* when they return: w2$/)
  t.regex(await command.refused('exec', 'w2', 'shoal', 'ps'), /host w2 is off; start it with: .* lab start w2 --name /)
  t.is(await command.refused('exec', 'm1', 'false'), '')
  await command.ok('kill', 'm1')
  t.regex(await page(), /It swims/)
  await Promise.all(['m1', 'w2'].map((name) => command.ok('start', name)))
  t.notRegex(await command.ok('ls'), /down/)
  t.is(await imageId('w2', 'localhost/late'), await webImageId('m1'))
  await command.ok('rm', 'w2')
  t.deepEqual(await hostnames(), ['m1', 'w1'])
  t.regex(await on('client', 'curl -sS -m 60 http://w1:8080/'), /It swims/)
})

test.serial('a frozen host does not answer; a new daemon takes over the containers of a killed one', async (t) => {
  const w1 = host('w1')
  await ok(w1, 'run', '-d', '--name', 'kept', image, 'sleep', '1000')
  const pid = await ok(w1, 'inspect', '-f', '{{.State.Pid}}', 'kept')
  await command.ok('freeze', 'w1')
  await t.throwsAsync(call(w1.socket, 'GET', '/_ping', { timeoutMs: 300 }), { message: /no response/ })
  t.regex(await command.ok('ls'), /^w1 .* frozen /m)
  await command.ok('thaw', 'w1')
  await command.ok('kill', 'w1', '--daemon')
  t.regex(await command.ok('ls'), /^- +w1 +daemon stopped$/m)
  await command.ok('start', 'w1')
  t.is(await ok(w1, 'inspect', '-f', '{{.State.Status}} {{.State.Pid}}', 'kept'), `running ${pid}`)
  // Another mount namespace has copies of the host's network namespaces while its power fails.
  const holder = spawn('unshare', ['--mount', '--propagation', 'private', 'sh', '-c', 'echo; read -r _'])
  t.teardown(() => holder.kill())
  await once(holder.stdout, 'data')
  await command.ok('kill', 'w1')
  t.is(startTicks(Number(pid)), null)
  await command.ok('start', 'w1')
  t.true(await isServed())
})

test.serial('a snapshot brings back files, objects and faults; the lab starts after a reboot', async (t) => {
  await command.ok('link', 'a', 'b', '--rate', '100mbit')
  await command.ok('save', 'one')
  t.regex(await page(), /It swims/)
  t.regex(await command.refused('save', 'one'), /exists already/)
  t.regex(await command.refused('restore', 'two'), /its snapshots are one$/)
  await on('w1', 'rm /srv/labfile /mnt/nfs/file')
  await ok(host('m1'), 'stack', 'rm', '--detach', 'app')
  await command.ok('heal')
  await command.ok('restore', 'one')
  t.regex(await page(), /It swims/)
  t.is(await on('w1', 'cat /srv/labfile /mnt/nfs/file'), 'w1\nboth')
  t.is(await webImageId('w1'), await webImageId('m1'))

  // A reboot ends processes, mounts and cgroups without the lab's knowledge.
  await killAll(`/shoal-lab/${command.name}`, clock)
  await removeCgroup(`/shoal-lab/${command.name}`, clock)
  await unmountBelow(labDir(command.name))
  for (const name of ['sw', 'm1', 'w1']) await unmountBelow(netnsPath(`${command.name}-${name}`))
  t.regex(await command.refused('exec', 'm1', 'true'), /is stopped; start it with/)
  await command.ok('start')
  await running(host('m1'), 'app_web', 1, 120)
  t.true(await isServed())
  const classes = await run('nsenter', [
    `--net=${netnsPath(`${command.name}-sw`)}`,
    'tc',
    'class',
    'show',
    'dev',
    'v-w1',
  ])
  t.regex(classes.stdout, /rate 100Mbit/)
})

test.serial('stop and down leave nothing in the kernel, and keep the directories of the machine', async (t) => {
  await command.ok('stop')
  t.deepEqual(command.kernelObjects(), [])
  await command.ok('down')
  t.false(existsSync(labDir(command.name)))
  t.is(readFileSync(join(command.dir, 'source/file'), 'utf8'), 'of the machine')
})
