// Damage in the data root is reported, never taken for deletion, and repaired by `shoald --repair`.
import { execFileSync } from 'node:child_process'
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import test from 'ava'
import { run } from '../support/run.js'
import { testSeed } from '../support/seed.js'
import { knownOf } from './data-root.js'
import {
  docker,
  initSwarm,
  type Lab,
  type LabHost,
  lab,
  ok,
  type Result,
  SHOALD,
  tasks,
  until,
  webImage,
} from './support.js'

const seed = testSeed()

/** Damage in these prevents the start. */
const BLOCKING = [
  /^(engine|image\/images\.db|swarm\/worker)\/(CURRENT|MANIFEST-N|N\.log|N\.ldb)$/,
  /^network\/(local|cluster\/node)\//,
  /^swarm\/node\.json$/,
  /^image configuration$/,
]
/** Damage in these is reported, and affects only their objects. */
const REPORTED = [/^volumes\/.*\/volume\.json$/, /^plugins\/ID\/plugin\.json$/, /^swarm\/raft\/eN\/log\/N\.log$/]
/** Damage in these may be harmless, as in the white space of a PEM file, or prevent the start. */
const SOMETIMES_BLOCKING = [/^format$/, /^swarm\/certificates\//]
/** The daemon replaces these files in normal operation. */
const REPLACED = /\/(MANIFEST-\d+|\d+\.log|\d+\.ldb)$|^network\/cluster\/(networks|changes)\//

let l: Lab
let h: LabHost
let pristine: string
/** The agent may remove it at any time. */
let taskContainer: string
let known: Record<string, unknown>
/** One file of each kind that is not empty, relative to the data root. */
const samples = new Map<string, string>()

const filesIn = (dir: string, ...tests: string[]): string[] =>
  execFileSync('find', [dir, '-type', 'f', ...tests, '-printf', '%P\n'], { encoding: 'utf8' })
    .split('\n')
    .filter(Boolean)
    .sort()

const filesOf = (patterns: readonly RegExp[]): string[] =>
  [...samples].filter(([kind]) => patterns.some((p) => p.test(kind))).map(([, file]) => file)

async function stopDaemon(): Promise<void> {
  process.kill(l.daemonPid(h), 'SIGTERM')
  await until('the daemon exits', 60, async () => !l.isUp(h))
}

test.before(async (t) => {
  t.timeout(300_000)
  l = await lab('idmg', '10.93.60', 1, 0)
  h = l.plan.hosts[0] as LabHost
  const image = await webImage(l, h)
  const write = (name: string): Promise<string> =>
    ok(h, 'run', '--name', name, '--network', 'front', '-v', 'data:/v', image, 'sh', '-c', 'echo kept | tee /own /v/x')
  await ok(h, 'network', 'create', 'front')
  await ok(h, 'volume', 'create', '--label', 'a=b', 'data')
  await write('c1')
  const plugin = join(dirname(h.socket), 'plugin')
  execFileSync('mkdir', ['-p', join(plugin, 'rootfs')])
  writeFileSync(join(plugin, 'rootfs/program'), 'never run')
  const config = { interface: { types: ['docker.volumedriver/1.0'], socket: 'x.sock' }, entrypoint: ['/program'] }
  writeFileSync(join(plugin, 'config.json'), JSON.stringify(config))
  await ok(h, 'plugin', 'create', 'some/plugin', plugin)
  await initSwarm(h)
  await docker(h, ['secret', 'create', 'password', '-'], { input: 'kept' })
  // A restart moves the logs of the databases into tables.
  await stopDaemon()
  await l.startDaemon(h)
  await until('the manager answers', 60, () => ok(h, 'node', 'ls', '-q'))
  for (const name of ['c2', 'c3']) await write(name)
  await ok(h, 'service', 'create', '-d', '--name', 'svc', '--mode', 'replicated-job', image, 'true')
  await until('the job completes', 60, async () => (await tasks(h, 'svc')).some((x) => x.Status.State === 'complete'))
  taskContainer = (await tasks(h, 'svc'))[0]!.Status.ContainerStatus!.ContainerID!
  known = await knownOf(h)
  const imageId = await ok(h, 'image', 'inspect', '-f', '{{.Id}}', image)
  await stopDaemon()
  pristine = `${h.dataRoot}.pristine`
  execFileSync('cp', ['-a', h.dataRoot, pristine])
  const configuration = `image/blobs/${imageId.replace(':', '/')}`
  for (const file of filesIn(pristine, '-size', '+0')) {
    const kind = file
      .replace(/\/(diff|upper|init)\/.*/, '/$1')
      .replace(/[0-9a-z]{25,}/g, 'ID')
      .replace(/\d+/g, 'N')
    samples.set(file === configuration ? 'image configuration' : kind, file)
  }
})
test.after.always(() => l?.down())

async function restore(): Promise<void> {
  await l.kill(h)
  rmSync(h.dataRoot, { recursive: true, force: true })
  execFileSync('cp', ['-a', pristine, h.dataRoot])
}

function change(file: string, edit: (bytes: Buffer) => void): void {
  const bytes = readFileSync(join(h.dataRoot, file))
  edit(bytes)
  writeFileSync(join(h.dataRoot, file), bytes)
}

function flipBit(file: string): void {
  change(file, (bytes) => {
    const bit = (seed + file.length * 7919) % (bytes.length * 8)
    bytes[bit >> 3]! ^= 1 << (bit & 7)
  })
}

/** Starts the daemon, and returns what it has logged. */
async function start(): Promise<{ isUp: boolean; log: string }> {
  const before = readFileSync(h.log).length
  await l.start(h).catch((caught: unknown) => {
    if ((caught as { code?: string }).code !== 'daemonEnded') throw caught
  })
  return { isUp: l.isUp(h), log: readFileSync(h.log).subarray(before).toString() }
}

function repair(): Promise<Result> {
  const dir = dirname(h.socket)
  const paths = ['--data-root', h.dataRoot, '--exec-root', h.execRoot, '--pidfile', join(dir, 'shoald.pid')]
  return run(SHOALD, ['--repair', '--config-file', join(dir, 'daemon.json'), ...paths], { timeout: 120_000 })
}

const removedFiles = (): string[] =>
  filesIn(pristine).filter(
    (file) => !REPLACED.test(file) && !file.includes(taskContainer) && !existsSync(join(h.dataRoot, file)),
  )

const knownWithManager = async (): Promise<Record<string, unknown>> => {
  await until('the manager answers', 60, () => ok(h, 'node', 'ls', '-q'))
  return knownOf(h)
}

test.serial('a flipped bit in a store that others depend on prevents the start, and nothing is removed', async (t) => {
  t.timeout(300_000)
  const files = filesOf(BLOCKING)
  t.true(files.length >= 15, String(files))
  await restore()
  for (const file of files) {
    flipBit(file)
    const { isUp, log } = await start()
    t.false(isUp, `${file}, seed ${seed}`)
    t.true(log.includes(`${file} is damaged: `) && log.includes('shoald --repair'), `${file}, seed ${seed}: ${log}`)
    t.deepEqual(filesIn(h.dataRoot), filesIn(pristine), file)
    flipBit(file)
  }
})

test.serial('a flipped bit in the record of one object is reported, and nothing is removed', async (t) => {
  t.timeout(120_000)
  await restore()
  const files = filesOf(REPORTED)
  t.is(files.length, REPORTED.length)
  files.forEach(flipBit)
  const { isUp, log } = await start()
  t.true(isUp, log)
  const info = await ok(h, 'info', '-f', '{{json .Warnings}} {{.Swarm.Error}}')
  for (const file of files) t.true(log.includes(file) && info.includes(file), `${file}, seed ${seed}: ${log} ${info}`)
  t.deepEqual(removedFiles(), [])
  t.true(files.every((file) => existsSync(join(h.dataRoot, file))))
})

test.serial('after a flipped bit in each other kind of file, nothing is removed', async (t) => {
  t.timeout(300_000)
  const special = filesOf([...BLOCKING, ...REPORTED, ...SOMETIMES_BLOCKING])
  const others = [...samples.values()].filter((file) => !special.includes(file))
  for (const files of [others, ...SOMETIMES_BLOCKING.map((pattern) => filesOf([pattern]))]) {
    await restore()
    files.forEach(flipBit)
    const { isUp, log } = await start()
    const what = `${files}, seed ${seed}: ${log}`
    t.deepEqual(removedFiles(), [], what)
    if (!isUp) t.regex(log, /is damaged|has format \d+, this shoald reads/, what)
    else for (const name of ['c1', 'c2', 'c3']) t.is(await ok(h, 'inspect', '-f', '{{.Name}}', name), `/${name}`, what)
  }
})

test.serial('--repair corrects a flipped bit in every store at once, and loses nothing', async (t) => {
  t.timeout(300_000)
  await restore()
  t.like(await repair(), { status: 0, stdout: `No damage found in ${h.dataRoot}\n` })
  await restore()
  const raft = /^swarm\/raft\/(keys\.json|eN\/witness|eN\/log\/(CURRENT|MANIFEST-N|N\.ldb))$/
  filesOf([...BLOCKING, ...REPORTED, raft, /^swarm\/certificates\/swarm-node\.key$/]).forEach(flipBit)
  const repaired = await repair()
  t.is(repaired.status, 0, `seed ${seed}: ${repaired.stdout}${repaired.stderr}`)
  t.notRegex(repaired.stdout, /may be lost|is lost/)
  const { isUp, log } = await start()
  t.true(isUp && !log.includes('damaged'), log)
  t.deepEqual(await knownWithManager(), known)
  t.regex((await repair()).stderr, /^failed to repair: .* is in use by/m)
})

test.serial(
  '--repair moves the files of lost records to quarantine, and rebuilds what the files describe',
  async (t) => {
    t.timeout(300_000)
    await restore()
    rmSync(join(h.dataRoot, 'image/images.db'), { recursive: true })
    change(samples.get('engine/N.ldb')!, (bytes) => bytes.fill(0))
    change('volumes/data/volume.json', (bytes) => bytes.fill(0))
    t.regex((await start()).log, /engine\/\d+\.ldb is damaged.*images\.db is damaged: the database is missing/)
    const repaired = await repair()
    t.is(repaired.status, 0, repaired.stdout + repaired.stderr)
    const kept = /the record of container c1 is lost; moved to (\S+image\/containers\/\w+)/.exec(repaired.stdout)?.[1]
    t.is(readFileSync(`${kept}/upper/own`, 'utf8'), 'kept\n')
    const { isUp, log } = await start()
    t.true(isUp && !/damaged|removing files|missing/.test(log), log)
    t.regex((await docker(h, ['cp', 'c2:/own', '-'])).stdout, /kept/)
    t.is(readFileSync(join(h.dataRoot, 'volumes/data/_data/x'), 'utf8'), 'kept\n')
    t.is(await ok(h, 'start', '-a', 'c3'), 'kept')
  },
)

test.serial('the loss of node.json is not taken for a swarm leave, and a repair keeps the swarm', async (t) => {
  t.timeout(120_000)
  await restore()
  rmSync(join(h.dataRoot, 'swarm/node.json'))
  t.regex((await start()).log, /node\.json is damaged: the file is missing/)
  t.deepEqual(removedFiles(), ['swarm/node.json'])
  t.regex((await repair()).stdout, /node\.json: .*restored from its copy/)
  t.true((await start()).isUp)
  t.deepEqual(await knownWithManager(), known)
})
