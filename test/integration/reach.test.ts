// An image that was built on one host runs on all, and every manager reaches into tasks wherever they run.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import {
  closeSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
  writeSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import test from 'ava'
import { webRootfs } from '../../src/lab/index.js'
import { netnsPath } from '../../src/lab/kernel.js'
import { buildClients, Context, writeFiles } from './buildkit/clients.js'
import { call, DOCKER, docker, type LabHost, lab, ok, type Result, running, swarm, until } from './support.js'

const SHOAL = join(dirname(fileURLToPath(import.meta.url)), '../../../bin/shoal')
const shoal = (h: LabHost, ...args: string[]): Promise<Result> => docker(h, args, { docker: SHOAL })

/** Has the port of a host at which others would fetch images from it. */
const occupy = async (h: LabHost): Promise<() => void> => {
  const script = "require('node:net').createServer().listen(7946, () => console.log('listens'))"
  const p = spawn('nsenter', [`--net=${netnsPath(h.netns)}`, process.execPath, '-e', script])
  await once(p.stdout, 'data')
  return () => p.kill('SIGKILL')
}

/** With BuildKit, as by default, where a client has it: then a layer is packed only when another node wants it. */
async function build(h: LabHost, dir: string, name: string, steps: string): Promise<void> {
  const files = { Dockerfile: `FROM base\n${steps}\n` }
  const [client] = buildClients()
  if (client) {
    const context = new Context(client, h, files)
    const { status, text } = await context.build('-t', name)
    context.remove()
    if (status !== 0) throw new Error(text)
  } else {
    writeFiles(dir, files)
    await ok(h, 'build', '-t', name, dir)
  }
}

const blobDir = (h: LabHost): string => join(h.dataRoot, 'image/blobs/sha256')

/** Flips a byte in the middle of the largest blob that was not there before. */
function damage(h: LabHost, before: readonly string[]): void {
  const [largest] = readdirSync(blobDir(h))
    .filter((name) => !before.includes(name))
    .map((name) => ({ path: join(blobDir(h), name), size: statSync(join(blobDir(h), name)).size }))
    .sort((a, b) => b.size - a.size)
  const at = Math.floor(largest!.size / 2)
  const byte = readFileSync(largest!.path)[at]!
  const fd = openSync(largest!.path, 'r+')
  writeSync(fd, Buffer.from([byte ^ 0xff]), 0, 1, at)
  closeSync(fd)
}

test.serial('images go from node to node, and managers reach into tasks on all of them', async (t) => {
  t.timeout(400_000)
  const dir = mkdtempSync(join(tmpdir(), 'shoal-reach-'))
  const l = await lab('rch', '10.92.53', 2, 1)
  let release = (): void => {}
  try {
    const [m1, m2, w1] = l.plan.hosts as [LabHost, LabHost, LabHost]
    await swarm(l)
    release = await occupy(m1)
    const log = (h: LabHost): string => readFileSync(h.log, 'utf8')

    // No registry knows these names, and no host has a way out to ask one.
    const path = `/images/create?fromSrc=-&repo=base&changes=${encodeURIComponent('ENV PATH=/bin')}`
    await call(m1.socket, 'POST', path, { stream: webRootfs() })
    await build(m1, dir, 'app', 'RUN echo here >/made\nCMD ["sh", "-c", "echo begun; sleep 3000"]')
    await ok(m1, 'service', 'create', '-d', '--name', 'app', '--mode', 'global', '--stop-grace-period', '1s', 'app')
    await running(m1, 'app', 3, 60)
    const given = await ok(m1, 'service', 'inspect', '-f', '{{.Spec.TaskTemplate.ContainerSpec.Image}}', 'app')
    t.regex(given, /^app:latest@sha256:[0-9a-f]{64}$/, 'pinned by the client')
    t.regex(log(m1), /failed to listen for image requests/)
    t.regex(log(w1) + log(m2), /fetched image from other nodes.*bytes="\{\\"m1\\"/, 'by way of the managers')
    t.notRegex(log(w1) + log(m2), /trying the registry/)

    // The stock command on one manager, a task on a worker.
    const [id, name] = (await ok(w1, 'ps', '--no-trunc', '--format', '{{.ID}} {{.Names}}')).split(' ') as [
      string,
      string,
    ]
    const inContainer = ['exec', '-i', name, 'sh', '-c', 'cat; cat /made; echo bad >&2; exit 7']
    const [piped, inspected, logs, top, stats, removal, refusal, ...made] = await Promise.all([
      docker(m2, inContainer, { input: 'in ' }),
      ok(m2, 'inspect', '--format', '{{.Id}}', id.slice(0, 12)),
      ok(m2, 'logs', name),
      ok(m2, 'top', 'app.w1'),
      ok(m2, 'stats', '--no-stream', '--format', '{{.Name}}', 'app.w1'),
      docker(m2, ['rm', '-f', name]),
      docker(w1, ['exec', 'app.m1', 'true']),
      ...['m1', 'm2', 'w1'].map((host) => shoal(m2, 'exec', `app.${host}`, 'cat', '/made')),
    ])
    t.deepEqual(piped, { status: 7, stdout: 'in here\n', stderr: 'bad\n' })
    t.is(inspected, id)
    t.is(logs, 'begun')
    t.regex(top, /sleep 3000/)
    t.regex(stats, /^app\./)
    t.regex(removal.stderr, /No such container: .* task on node w1/)
    t.regex(refusal.stderr, /No such container/, 'workers are not let in')
    t.deepEqual(
      made.map((r) => r.stdout),
      ['here\n', 'here\n', 'here\n'],
    )
    writeFileSync(join(dir, 'file'), 'copied')
    await ok(m2, 'cp', join(dir, 'file'), 'app.w1:/tmp/')
    await ok(m1, 'cp', 'app.w1:/tmp/file', join(dir, 'back'))
    t.is(readFileSync(join(dir, 'back'), 'utf8'), 'copied')

    // A client that is killed in the middle: the process hears that nobody types any more.
    const typist = spawn(DOCKER, ['exec', '-i', 'app.w1', 'sh', '-c', 'echo up; cat; echo gone >/gone'], {
      env: { ...process.env, DOCKER_HOST: `unix://${m2.socket}` },
    })
    await once(typist.stdout, 'data')
    typist.kill('SIGKILL')
    await until('the process has heard it', 60, async () => (await ok(w1, 'exec', id, 'cat', '/gone')) === 'gone')

    let shown = ''
    const attached = spawn(SHOAL, ['attach', '--no-stdin', 'app.w1'], {
      env: { ...process.env, DOCKER_HOST: `unix://${m2.socket}` },
    })
    attached.stdout.on('data', (b) => {
      shown += b
    })
    await until('what the task prints is seen', 60, async () => {
      await ok(w1, 'exec', id, 'sh', '-c', 'echo seen >/proc/1/fd/1')
      return shown.startsWith('seen')
    })
    attached.kill('SIGKILL')

    // What all use, and a login that is kept on one manager and serves all nodes.
    const { registry } = l.plan
    const login = ['swarm', 'login', '-u', 'me', '--password-stdin', registry]
    const [nodes, tasks, worker, loggedIn] = await Promise.all([
      shoal(m2, 'node', 'stats', '--no-stream', '--format', '{{.Hostname}} {{.Tasks}}'),
      shoal(m1, 'service', 'stats', '--no-stream', '--format', '{{.Name}} {{.PIDs}}', 'app'),
      shoal(w1, 'node', 'stats'),
      docker(m2, login, { docker: SHOAL, input: 'secret\n' }),
    ])
    t.is(nodes.stdout, 'm1 1\nm2 1\nw1 1\n', nodes.stderr)
    t.is(tasks.stdout, 'app.m1 1\napp.m2 1\napp.w1 1\n', tasks.stderr)
    t.regex(worker.stderr, /not a swarm manager/)
    t.like(loggedIn, { status: 0, stdout: 'Login Succeeded\n' }, loggedIn.stderr)
    const logins = await shoal(m1, 'swarm', 'logins', '--format', '{{.Registry}} {{.Username}}')
    t.is(logins.stdout, `${registry} me\n`)

    // A damaged disk: the node is named, and another one asked.
    const before = readdirSync(blobDir(m1))
    await build(m1, dir, 'other', 'RUN head -c 300000 /dev/urandom >/data')
    t.regex((await shoal(m2, 'image', 'distribute', '--nodes', 'm2', 'other')).stdout, /^m2: Has the image$/m)
    damage(m1, before)
    const brought = await shoal(m2, 'image', 'distribute', 'other')
    t.is(brought.status, 0, brought.stderr + brought.stdout)
    t.regex(log(w1), /node sent corrupt data: its disk may be damaged.*node=m1/)
    t.is(await ok(w1, 'run', '--rm', 'other', 'wc', '-c', '/data'), '300000 /data')
    t.regex((await shoal(m1, 'image', 'distribute', 'none')).stderr, /no node has it/)

    // A worker becomes a manager: its tasks do not notice.
    const remotes = await ok(w1, 'info', '-f', '{{range .Swarm.RemoteManagers}}{{.Addr}} {{end}}')
    t.deepEqual(remotes.split(' ').sort(), [`${m1.address}:2377`, `${m2.address}:2377`])
    const pid = await ok(w1, 'inspect', '-f', '{{.State.Pid}}', id)
    await ok(m2, 'node', 'promote', 'w1')
    const roles = ['node', 'ls', '--format', '{{.ManagerStatus}}']
    await until('w1 tells of three managers', 60, async () => {
      return (await ok(w1, ...roles)).match(/Leader|Reachable/g)?.length === 3
    })
    t.is(await ok(w1, 'inspect', '-f', '{{.State.Pid}}', id), pid)
  } finally {
    release()
    await l.down()
    rmSync(dir, { recursive: true, force: true })
  }
})
