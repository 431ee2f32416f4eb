// The node's volume code on the simulated disks, judged by the files that containers see.
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname } from 'node:path'
import test from 'ava'
import { pack } from 'tar-stream'
import { DeploymentOptions, Mount, MountType, MoveVolumeRequest, type ServiceSpec } from '#proto'
import { treeDigest } from '../../../src/common/directory-tree.js'
import type { VersionInfo } from '../../../src/common/rules/volume-source.js'
import { findVolume } from '../../../src/manager/volume-model/lookup.js'
import { standbyState } from '../../../src/manager/volume-model/standby-state.js'
import { deployStack, removeService, serviceSpec } from './commands.js'
import { mountAll } from './model/container-files.js'
import type { Host } from './model/host.js'
import { Snapshots } from './model/snapshots.js'
import type { ContainerFiles } from './operator/contract.js'
import { simulate } from './run.js'
import type { Simulation } from './simulation.js'
import { failOver } from './workloads/standby.js'

type Files = Readonly<Record<string, string>>

const [NAME, GROUP, SERVICE] = ['shop_conf', 'shop_data.group', 'shop_app']
const PROTECTED = { 'shoal.size': '1G', 'shoal.standby': '10s', 'shoal.restore-points': '1d' }
const INFO = {
  Digest: '',
  FileName: '',
  Origin: '',
  LocalFingerprint: '',
  Permissions: '',
  IsData: false,
  Replaces: false,
}

const versionId = (version: number): string => String(version).repeat(16)
const group = (sim: Simulation) => findVolume(sim.view(), NAME)!
const home = (sim: Simulation): Host => sim.host(group(sim).home)!
const app = (sim: Simulation): ContainerFiles => sim.containers(SERVICE)[0]!.files
const contents = (files: ContainerFiles, root = '/conf'): Files =>
  Object.fromEntries(files.list(root).map((path) => [path, files.read(`${root}/${path}`)!]))

function release(version: number, labels: Files = {}): ServiceSpec[] {
  const volumeLabels = {
    'com.docker.stack.namespace': 'shop',
    'shoal.group': 'data',
    'shoal.source': versionId(version),
    ...labels,
  }
  const mounts = [Mount.create({ type: MountType.VOLUME, source: NAME, target: '/conf', volumeLabels })]
  return [serviceSpec(SERVICE, { container: { mounts } })]
}

function referenceTo(sim: Simulation, version: number) {
  const { id: volumeId, generation } = sim.view().byName('volume', NAME)!
  return { name: NAME, id: versionId(version), owner: { volumeId, generation } }
}

function writeTree(root: string, files: Files): void {
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(`${root}/${path}`), { recursive: true })
    writeFileSync(`${root}/${path}`, text)
  }
}

/** Sends a version to the volume's home, as the routes do. */
async function upload(sim: Simulation, version: number, files: Files, info: Partial<VersionInfo> = {}): Promise<void> {
  const [archive, path] = [pack(), `${sim.directory}/checkout-${version}`]
  writeTree(path, files)
  for (const [name, text] of Object.entries(files)) archive.entry({ name }, text)
  archive.finalize()
  const { sources } = home(sim).daemon!.storage.volumes
  await sources.receive(referenceTo(sim, version), archive as AsyncIterable<Uint8Array>)
  await sources.commit(referenceTo(sim, version), { ...INFO, Digest: await treeDigest({ path }), ...info })
}

/** Reads a file of each retired copy on a host, as `volume cp --retired` does. */
function formerCopies({ daemon, disk }: Host, path: string, member = ''): Promise<string[]> {
  const { retired } = daemon!.storage.volumes.copies
  const ids = [...disk.inactive.values()].flatMap(({ id, state }) => (state === 'retired' ? id : []))
  return Promise.all(
    ids.map((id) => retired.read({ id, member }, async (root) => readFileSync(`${root}/${path}`, 'utf8'))),
  )
}

/** Starts the service on an empty volume, and then fills that with version 1. */
async function setUp(sim: Simulation, labels: Files = {}): Promise<void> {
  await deployStack(sim, 'shop', release(0, labels))
  await upload(sim, 1, { 'app.conf': 'one', 'pages/index.html': 'hello' })
  await deployStack(sim, 'shop', release(1, labels))
}
const ONE = { 'app.conf': 'one', 'pages/index.html': 'hello' }

const runsOn = (sim: Simulation, host: Host) =>
  sim.until(`it runs on ${host.name}`, () => sim.containers(SERVICE)[0]?.host === host && !group(sim).move, 120_000)

test.serial('a volume follows its source until it has data, which only a replacement moves to a retired copy', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const state = async () => (await home(sim).daemon!.storage.volumes.sources.inspect(NAME)).State
    await setUp(sim)
    t.deepEqual([contents(app(sim)), await state()], [ONE, 'unchanged'])
    await upload(sim, 2, { 'app.conf': 'two' })
    t.deepEqual(contents(app(sim)), ONE)
    await deployStack(sim, 'shop', release(2))
    t.deepEqual(contents(app(sim)), { 'app.conf': 'two' })

    app(sim).write('/conf/app.conf', 'own')
    await deployStack(sim, 'shop', release(1))
    t.deepEqual([contents(app(sim)), await state()], [{ 'app.conf': 'own' }, 'data'])
    await upload(sim, 3, { 'app.conf': 'three' }, { Replaces: true })
    await deployStack(sim, 'shop', release(3))
    t.deepEqual([contents(app(sim)), await formerCopies(home(sim), 'app.conf')], [{ 'app.conf': 'three' }, ['own']])

    await removeService(sim, SERVICE)
    await sim.until('it has stopped', () => sim.containers().length === 0)
    await sim.clock.sleep(100)
    const { storage } = home(sim).daemon!
    writeTree(home(sim).disk.path('/srv/conf'), { 'app.conf': 'of the host' })
    const source = { path: storage.path('/srv/conf'), startedMs: 0, signal: new AbortController().signal, onBytes() {} }
    await storage.volumes.sources.import(referenceTo(sim, 4), source, INFO)
    await deployStack(sim, 'shop', release(4))
    t.deepEqual(contents(app(sim)), { 'app.conf': 'of the host' })
  }),
)

test.serial('a rollback with data brings back the files of the restore point', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const labels = { ...PROTECTED, 'shoal.standby': 'none' }
    await setUp(sim, labels)
    app(sim).write('/conf/rows', 'good')
    await deployStack(sim, 'shop', release(2, labels))
    app(sim).write('/conf/rows', 'damaged')
    app(sim).remove('/conf/pages')
    const { RestorePoint, Revision } = await sim.call(({ features }) => features.stacks.dataRollback('shop', 2))
    const options = DeploymentOptions.create({ rollbackTo: Revision })
    await deployStack(sim, 'shop', release(1, labels), { restorePoint: RestorePoint, options })
    t.deepEqual(contents(app(sim)), { ...ONE, rows: 'good' })
  }),
)

/** Returns what the container sees after a move and after a failover, what the former home keeps, and the times of all files. */
async function moveAndFailOver(): Promise<unknown[]> {
  const seen: unknown[] = []
  await simulate({ hosts: ['m1', 'w1', 'w2'], seed: 2 }, async (sim) => {
    const standby = (): Host => sim.host(group(sim).standby!.nodeId)!
    const untilProtected = () => sim.until('it has a standby', () => standbyState(sim.view(), group(sim)) === 'ready')
    await setUp(sim, PROTECTED)
    await untilProtected()
    const target = sim.hosts.find((host) => host !== home(sim) && host !== standby())!
    app(sim).write('/conf/rows', 'moved')
    await sim.call(({ features }) =>
      features.volumes.move(MoveVolumeRequest.create({ name: NAME, nodeId: target.nodeId })),
    )
    await runsOn(sim, target)
    seen.push(contents(app(sim)))

    app(sim).write('/conf/rows', 'replicated')
    await sim.clock.sleep(30_000)
    await untilProtected()
    app(sim).write('/conf/rows', 'lost')
    const [second, off] = [standby(), target.powerOff(60_000)]
    await sim.clock.sleep(30_000)
    await failOver(sim, group(sim))
    await runsOn(sim, second)
    await off
    await sim.clock.sleep(15_000)
    seen.push(contents(app(sim)), await formerCopies(target, 'rows', NAME))
    seen.push(sim.hosts.flatMap(({ disk }) => [...disk.root.walk()].map(([path, { ctimeMs }]) => `${path} ${ctimeMs}`)))
  })
  return seen
}

test.serial('a move and a failover carry the files, and a repeated seed leaves the same disks', async (t) => {
  const seen = await moveAndFailOver()
  t.deepEqual(seen.slice(0, 3), [{ ...ONE, rows: 'moved' }, { ...ONE, rows: 'replicated' }, ['lost']])
  t.deepEqual(await moveAndFailOver(), seen)
})

test.serial('a full disk refuses writes, except to a volume whose size is reserved', (t) =>
  simulate({ hosts: ['m1', 'w1'] }, async (sim) => {
    const [host, noSpace] = [sim.host('w1')!, { code: 'ENOSPC' }]
    await host.daemon!.storage.volumes.create({ name: 'plain' })
    await host.daemon!.storage.volumes.create({ name: GROUP, labels: { 'shoal.size': '1G' } })
    const files = await mountAll(host.daemon!, 'one', [
      { type: 'volume', name: 'plain', target: '/plain' },
      { type: 'volume', name: GROUP, target: '/sized' },
    ])
    host.raftDisk.full = 1
    t.throws(() => files.write('/plain/file', 'text'), noSpace)
    files.write('/sized/file', 'text')
    sim.state(Snapshots).usage.set(GROUP, 100)
    t.throws(() => files.write('/sized/file', 'more'), noSpace)
    t.is(files.read('/sized/file'), 'text')
  }),
)

test.serial('an upload stops where it is when its daemon is killed, and the next daemon removes the rest', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    await setUp(sim)
    const host = home(sim)
    const received = () => [...host.disk.root.walk()].filter(([path]) => /partial-2+\/file/.test(path)).length
    void upload(sim, 2, Object.fromEntries(Array.from({ length: 50 }, (_, i) => [`file${i}`, 'text'])))
    while (received() < 10) await sim.clock.sleep(1)
    const count = received()
    await host.killDaemon(5000)
    t.is(received(), count)
    await host.daemon!.started
    await host.daemon!.storage.volumes.sources.inspect(NAME)
    t.deepEqual([received(), contents(app(sim)), host.daemon!.storage.volumes.users(NAME).length], [0, ONE, 1])
  }),
)

test.serial('a container sees its image through its mounts, and keeps a directory that is renamed', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const { daemon, disk } = sim.host('m1')!
    writeTree(`${sim.directory}/image`, { VERSION: '1', 'data/hidden': '', 'pages/index.html': 'hello' })
    const image = sim.files.get(`${sim.directory}/image`)
    const { mountpoint } = await daemon!.storage.volumes.create({ name: 'data' })
    writeTree(mountpoint, { 'db/rows': '1', other: '' })
    const db = { type: 'volume', name: 'data', subpath: 'db', target: '/data' } as const
    const bind = { type: 'bind', source: '/srv/logs', target: '/data/logs' } as const
    await t.throwsAsync(mountAll(daemon!, 'a', [bind]), { message: /bind source path does not exist/ })
    await t.throwsAsync(mountAll(daemon!, 'b', [{ ...db, subpath: 'none' }]), { code: 'subpathMissing' })
    const logs = { ...bind, createsSource: true }
    await t.throwsAsync(mountAll(daemon!, 'c', [logs, { ...db, isReadOnly: true }]), { code: 'EROFS' })
    const page = {
      type: 'inode',
      inode: image,
      subpath: 'pages/index.html',
      target: '/www/page',
      isReadOnly: true,
    } as const
    const files = await mountAll(daemon!, 'd', [logs, db, page], image)
    files.write('/data/logs/today', 'line')
    files.write('/VERSION', '2')
    t.throws(() => files.remove('/www/page'), { code: 'EROFS' })
    t.deepEqual(contents(files, '/'), {
      ...{ VERSION: '2', 'data/logs/today': 'line', 'data/rows': '1' },
      ...{ 'pages/index.html': 'hello', 'www/page': 'hello' },
    })
    t.is(readFileSync(`${sim.directory}/image/VERSION`, 'utf8'), '1')
    sim.files.rename(disk.path('/srv/logs'), disk.path('/srv/old'))
    files.write('/data/logs/today', 'later')
    t.is(readFileSync(disk.path('/srv/old/today'), 'utf8'), 'later')
    await sim.clock.sleep(100)
    t.deepEqual(daemon!.storage.volumes.users('data'), ['d'])
  }),
)
