// `shoal service run` and `shoal service forward`, from a manager to tasks on a worker.
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process'
import { once } from 'node:events'
import { connect } from 'node:net'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import test, { type ExecutionContext } from 'ava'
import { webRootfs } from '../../src/lab/index.js'
import { call, docker, type LabHost, lab, ok, type Result, running, swarm, until } from './support.js'

const SHOAL = fileURLToPath(new URL('../../../bin/shoal', import.meta.url))
/** More than the window of `service run`, and than the buffers of sockets. */
const LARGE = 'abcdefg\n'.repeat(256 * 1024)

let l: Awaited<ReturnType<typeof lab>>
let m1: LabHost
let w1: LabHost

const run = (args: string[], input = ''): Promise<Result> =>
  docker(m1, ['service', 'run', ...args], { docker: SHOAL, input })

/** Starts a command, and waits for its first output. */
async function start(
  t: ExecutionContext,
  ...args: string[]
): Promise<{ child: ChildProcessWithoutNullStreams; output: string; ended: Promise<string> }> {
  const child = spawn(SHOAL, ['-H', `unix://${m1.socket}`, 'service', ...args])
  t.teardown(() => void child.kill('SIGKILL'))
  child.stdin.on('error', () => {})
  const ended = Promise.all([once(child, 'exit'), text(child.stderr)]).then(([[status], error]) => `${status} ${error}`)
  const failed = ended.then((message) => Promise.reject(new Error(message)))
  return { child, output: String(await Promise.race([once(child.stdout, 'data'), failed])), ended }
}

const startSleeper = (t: ExecutionContext) =>
  start(t, 'run', '--volumes', 'ro', 'app', 'sh', '-c', 'echo up; exec sleep 900')

const untilNoContainer = () =>
  until('no one-off container is left', 60, async () => {
    const all = await call(w1.socket, 'GET', '/containers/json?all=1')
    return !JSON.stringify(all).includes('"com.docker.swarm.service.id":""')
  })

test.before(async (t) => {
  t.timeout(240_000)
  l = await lab('sva', '10.92.193', 1, 1)
  m1 = l.host('m1')
  w1 = l.host('w1')
  await swarm(l)
  const path = `/images/create?fromSrc=-&repo=base&changes=${encodeURIComponent('ENV PATH=/bin')}`
  await call(m1.socket, 'POST', path, { stream: webRootfs() })
  await ok(m1, 'network', 'create', '-d', 'overlay', 'back')
  await docker(m1, ['secret', 'create', 'key', '-'], { input: 'hidden\n' })
  const flags = `-d --name app --init --network back --secret key -e A={{.Service.Name}}.{{.Task.Slot}} -e B=old
    --constraint node.role==worker --stop-grace-period 1s
    --mount src=data,dst=/data,volume-label=shoal.writers=one,volume-label=shoal.home=one`
  const script = 'echo $B >/data/index.html; httpd -h /data; httpd -p 127.0.0.1:81 -h /data; exec nc -ll -p 7 -e cat'
  await ok(m1, 'service', 'create', ...flags.split(/\s+/), 'base', 'sh', '-c', script)
  await running(m1, 'app', 1, 90)
})
test.after.always(() => l?.down())

test.serial("a command has the service's settings, its own streams and its exit status", async (t) => {
  t.timeout(120_000)
  const script = 'echo $A $B; cat /run/secrets/key /data/index.html; wget -qO- app; echo bad >&2; exit 7'
  const [settings, piped, terminal] = await Promise.all([
    run(['--volumes', 'ro', '-e', 'B={{x}}', 'app', 'sh', '-c', script]),
    run(['--volumes', 'none', 'app', 'cat'], LARGE),
    run(['--volumes', 'none', '-t', '-i=false', 'app', 'tty']),
  ])
  t.deepEqual(settings, { status: 7, stdout: 'app.1 {{x}}\nhidden\nold\nold\n', stderr: 'bad\n' })
  t.like(piped, { status: 0, stderr: '' })
  t.true(piped.stdout === LARGE)
  t.regex(terminal.stdout, /^\/dev\/.*\r\n$/, terminal.stderr)
  await untilNoContainer()
})

test.serial('a client that stops reading for a while loses no output', async (t) => {
  t.timeout(120_000)
  const bytes = 24_000_000
  const child = spawn(SHOAL, [
    '-H',
    `unix://${m1.socket}`,
    ...`service run --volumes none app head -c ${bytes} /dev/zero`.split(' '),
  ])
  t.teardown(() => void child.kill('SIGKILL'))
  await once(child.stdout, 'readable')
  // Longer than a shim waits for the client of an ordinary attach.
  await sleep(6000)
  t.is((await text(child.stdout)).length, bytes)
})

test.serial('a second writer and an unknown user are refused', async (t) => {
  t.timeout(120_000)
  const [writer, user] = await Promise.all([
    run(['app', 'true']),
    run(['--volumes', 'none', '-u', 'absent', 'app', 'true']),
  ])
  t.regex(`${writer.status} ${writer.stderr}`, /^125 volume data is in use .*--volumes ro/)
  t.regex(`${user.status} ${user.stderr}`, /^12\d .*absent/)
  await untilNoContainer()
})

test.serial('forwarded ports carry half-closed connections, and outlive an update', async (t) => {
  t.timeout(120_000)
  const forward = async (port: number): Promise<number> =>
    Number(/:(\d+) to/.exec((await start(t, 'forward', 'app', `:${port}`)).output)![1])
  const [echo, loopback, closed] = await Promise.all([forward(7), forward(81), forward(82)])
  const send = (port: number, data: string): Promise<string> => text(connect(port, '127.0.0.1').end(data))
  t.true((await send(echo, LARGE)) === LARGE)
  t.is(await send(closed, ''), '')
  t.regex(await send(loopback, 'GET / HTTP/1.0\r\n\r\n'), /\nold\n$/)
  await ok(m1, 'service', 'update', '-d', '--env-add', 'B=new', 'app')
  await until('the new task answers', 60, async () => /\nnew\n$/.test(await send(loopback, 'GET / HTTP/1.0\r\n\r\n')))
})

test.serial('the container is removed if the client is killed with unread input', async (t) => {
  t.timeout(120_000)
  const { child } = await startSleeper(t)
  t.is(await ok(w1, 'ps', '--format', '{{.State}}'), 'running\nrunning')
  await new Promise((resolve) => child.stdin.write(LARGE.slice(0, 512 * 1024), resolve))
  child.kill('SIGKILL')
  await untilNoContainer()
})

test.serial("the container is removed if the node's daemon is killed", async (t) => {
  t.timeout(120_000)
  const { ended } = await startSleeper(t)
  await l.killDaemon(w1)
  await l.startDaemon(w1)
  t.regex(await ended, /^125 the connection to the container's node was lost/)
  await untilNoContainer()
})

test.serial('the container is removed if the only manager is killed', async (t) => {
  t.timeout(120_000)
  const { ended } = await startSleeper(t)
  await l.killDaemon(m1)
  t.regex(await ended, /^125 the connection to the manager was lost/)
  await untilNoContainer()
})
