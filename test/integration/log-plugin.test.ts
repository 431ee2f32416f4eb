// Log driver plugins, by the stock docker command.
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import protobuf from 'protobufjs'
import { docker, type Lab, type LabHost, lab, ok, until, webImage } from './support.js'

const CONFIG = {
  description: 'Stores logs',
  interface: { types: ['docker.logdriver/1.0'], socket: 'log.sock' },
  entrypoint: ['/plugin'],
  env: [{ name: 'READ_LOGS', value: 'false', settable: ['value'] }],
}
const ENTRY = protobuf
  .parse(`syntax = "proto3";
    message Entry { string source = 1; int64 time = 2; string line = 3; bool partial = 4; Piece piece = 5; }
    message Piece { bool last = 1; string id = 2; int32 ordinal = 3; }`)
  .root.lookupType('Entry')

let l: Lab
let h: LabHost
let image: string
let pluginDir: string
let rootfs: string

test.before(async () => {
  l = await lab('logp', '10.92.206', 1, 0)
  h = l.plan.hosts[0]!
  image = await webImage(l, h)
  const context = join(l.plan.dir, 'plugin')
  mkdirSync(join(context, 'rootfs'), { recursive: true })
  writeFileSync(join(context, 'config.json'), JSON.stringify(CONFIG))
  execFileSync('cc', ['-static', '-o', join(context, 'rootfs/plugin'), 'test/support/log-plugin.c'])
  await ok(h, 'plugin', 'create', 'store', context)
  await ok(h, 'plugin', 'enable', 'store')
  pluginDir = join(h.dataRoot, 'plugins', await ok(h, 'plugin', 'inspect', '-f', '{{.Id}}', 'store'))
  rootfs = join(pluginDir, readdirSync(pluginDir).find((name) => name.startsWith('tree-'))!, 'rootfs')
})
test.after.always(() => l?.down())

function entries(id: string) {
  const bytes = readFileSync(join(rootfs, id))
  const all = []
  for (let at = 0; at < bytes.length; at += 4 + bytes.readUInt32BE(at))
    all.push(ENTRY.toObject(ENTRY.decode(bytes.subarray(at + 4, at + 4 + bytes.readUInt32BE(at))), { defaults: true }))
  return all
}
const lines = (id: string): string[] => entries(id).map((e) => e.line)
const received = (id: string, last: RegExp) =>
  until(`the plugin has ${last}`, 90, async () => last.test(lines(id).at(-1) ?? ''))
const numbers = (n: number): string => Array.from({ length: n }, (_, i) => i + 1).join()
const requests = (method: string) =>
  readFileSync(join(pluginDir, 'plugin.log'), 'utf8')
    .split('\n')
    .filter((line) => line.includes(`LogDriver.${method} `))
    .map((line) => JSON.parse(JSON.parse(line).log.replace(/^\S+/, '')))
/** The plugin's output reaches its log file later than its response reaches the daemon. */
const logged = (method: string) =>
  until(`${method} is logged`, 60, async () => requests(method).length > 0 && requests(method))
const run = (script: string, ...flags: string[]) =>
  ok(h, 'run', '-d', '--network=none', '--log-driver=store', ...flags, image, 'sh', '-c', script)
const refusal = async (...args: string[]) => (await docker(h, args)).stderr

function pause(t: ExecutionContext): () => void {
  const resume = () => rmSync(join(rootfs, 'paused'), { force: true })
  writeFileSync(join(rootfs, 'paused'), '')
  t.teardown(resume)
  return resume
}

test.serial(
  'a plugin gets the options and the lines, long ones in pieces, and logs reads the local cache',
  async (t) => {
    const id = await run('echo one; printf "%20000s\\n" x; printf end >&2', '--log-opt=url=x', '--name=first')
    await received(id, /end/)
    t.like(entries(id), [
      { source: 'stdout', line: 'one', partial: false },
      { line: ' '.repeat(16384), partial: true, piece: { ordinal: 1, last: false } },
      { partial: true, piece: { ordinal: 2, last: true, id: entries(id)[1]!.piece.id } },
      { source: 'stderr', line: 'end', piece: { ordinal: 1, last: false } },
    ])
    const [{ File, Info }] = await logged('StartLogging')
    t.like(Info, { ContainerID: id, ContainerName: '/first', Config: { url: 'x' } })
    await until('the FIFO is removed', 60, async () => !existsSync(join(rootfs, File)))
    t.deepEqual(await logged('StopLogging'), [{ File }])
    t.regex(await ok(h, 'logs', id), /^one\n +x$/)
    t.regex(await refusal('logs', await run('true', '--log-opt=cache-disabled=true')), /does not support reading/)
    t.regex(
      await refusal('run', '--log-driver=store', '--log-opt=test=fail', image),
      /logging driver: .*url is required/,
    )
    t.regex(await refusal('create', '--log-driver=other', image), /no log driver named 'other'/)
  },
)

test.serial('no line is lost or repeated when the plugin restarts, or while the daemon is down', async (t) => {
  const resume = pause(t)
  const id = await run('seq 60000; sleep 600')
  t.regex(await refusal('plugin', 'disable', 'store'), /is in use/)
  await ok(h, 'plugin', 'disable', '-f', 'store')
  await ok(h, 'plugin', 'enable', 'store')
  const starts = () => requests('StartLogging').filter((r) => r.Info.ContainerID === id)
  await until('the first FIFO is replaced', 60, async () => !existsSync(join(rootfs, starts()[0].File)))
  await l.killDaemon(h)
  resume()
  await received(id, /^60000$/)
  await l.startDaemon(h)
  await ok(h, 'rm', '-f', id)
  t.true(lines(id).join() === numbers(60000))
  t.is(starts().length, 2)
})

test.serial('a plugin that hangs blocks neither rm -f nor a container in non-blocking mode', async (t) => {
  const resume = pause(t)
  const blocked = await run('yes')
  const id = await run('seq 20000; sleep 600', '--log-opt=mode=non-blocking', '--log-opt=max-buffer-size=1k')
  await until('all is written', 60, async () => (await ok(h, 'logs', '--tail=1', id)) === '20000')
  await ok(h, 'rm', '-f', blocked)
  resume()
  const total = () => lines(id).reduce((sum, line) => sum + Number(/(\d+) lines/.exec(line)?.[1] ?? 1), 0)
  await until('each line is received or counted', 90, async () => total() === 20000)
  t.regex(lines(id).at(-1)!, /lines of log were lost/)
  const start = refusal('run', '--name=hung', '--log-driver=store', '--log-opt=test=hang', image)
  await until('the start waits', 60, async () => requests('StartLogging').at(-1).Info.ContainerName === '/hung')
  await ok(h, 'rm', '-f', 'hung', id)
  t.regex(await start, /the container is being removed/)
})

test.serial('logs asks a plugin that implements ReadLogs, for a stopped container and for a service', async (t) => {
  await ok(h, 'plugin', 'disable', 'store')
  await ok(h, 'plugin', 'set', 'store', 'READ_LOGS=true')
  await ok(h, 'plugin', 'enable', 'store')
  const id = await run('echo hello')
  await ok(h, 'wait', id)
  await received(id, /hello/)
  t.regex(await ok(h, 'logs', '-t', '--tail=5', id), /^\S+\.\d{9}Z hello$/)
  t.like(await logged('ReadLogs'), [{ Info: { ContainerID: id }, Config: { Tail: 5, Follow: false } }])
  const uncached = await run('echo hello', '--log-opt=cache-disabled=true')
  await ok(h, 'wait', uncached)
  await received(uncached, /hello/)
  for (const stopped of [id, uncached]) writeFileSync(join(rootfs, stopped), '')
  t.is(await ok(h, 'logs', id), 'hello', 'the cache has what the plugin has deleted')
  t.is(await ok(h, 'logs', uncached), '')
  await ok(h, 'swarm', 'init', '--advertise-addr', h.address)
  await ok(h, 'service', 'create', '-d', '--name=web', '--log-driver=store', image, 'sh', '-c', 'echo task; sleep 600')
  await until('the service has logged', 90, async () => (await ok(h, 'service', 'logs', '--raw', 'web')) === 'task')
  t.regex(await ok(h, 'info', '-f', '{{.Plugins.Log}}'), /store:latest/)
})
