// What was acknowledged survives a power failure that loses unflushed writes.
import { execFileSync } from 'node:child_process'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { writeSynced } from '../../src/common/index.js'
import { discardUnflushedWrites } from '../../src/lab/host-disk.js'
import { mountsBelow } from '../../src/lab/kernel.js'
import { hostDir } from '../../src/lab/plan.js'
import { nodeDisk } from '../../src/raft/log/node-disk.js'
import { LabCommand } from '../lab/support.js'
import { requireRoot } from '../support/root.js'
import { requireProgram, Skip } from '../support/skip.js'
import { succeeds } from './backup-kit.js'
import { clock, Lab, type LabHost, ok, running, swarm, until, webImage } from './support.js'

const command = new LabCommand('ipower', '10.108.1')
let l: Lab
let m1: LabHost
let w1: LabHost
let image: string

const read = (path: string): string => (existsSync(path) ? readFileSync(path, 'utf8') : '')

async function powerCycle(host: LabHost): Promise<void> {
  await l.kill(host)
  await l.start(host)
}

test.before(async () => {
  requireRoot()
  requireProgram('docker')
  if (!existsSync('/dev/loop-control')) throw new Skip('missing kernel feature: loop devices')
  await command.run('down')
  await command.ok('up', '--subnet', command.subnet, '--managers', '1', '--workers', '1', '--disk', '2g')
  l = Lab.open(command.name, clock)
  ;[m1, w1] = [l.host('m1'), l.host('w1')]
  image = await webImage(l, m1)
  await swarm(l)
})

test.after.always(() => command.close())

test.serial("a manager keeps its swarm, its image and Raft's last entry", async (t) => {
  await succeeds(m1, ['config', 'create', 'last', '-'], 'value')
  await powerCycle(m1)
  await until('the manager answers', 60, () => ok(m1, 'node', 'ls'))
  t.is(await ok(m1, 'config', 'ls', '--format', '{{.Name}}'), 'last')
  t.is(await ok(m1, 'run', '--rm', image, 'echo', 'runs'), 'runs')
})

test.serial('a pulled image and a created container survive; commands and mounts end with the host', async (t) => {
  const script = 'mkdir /mnt/tmp; mount -t tmpfs tmp /mnt/tmp; touch /srv/started; sleep 600 & wait'
  const exec = command.run('exec', 'w1', 'sh', '-ec', script)
  await until('the command runs', 60, async () => existsSync(join(hostDir(w1), 'srv/started')))
  await ok(w1, 'run', '--detach', '--name', 'kept', '--volume', 'kept:/data', image, 'sleep', '600')
  await l.kill(w1)
  t.is((await exec).status, 137)
  t.deepEqual(mountsBelow(hostDir(w1)), [w1.dataRoot, hostDir(w1)])
  await l.start(w1)
  await ok(w1, 'start', 'kept')
  t.is(await ok(w1, 'exec', 'kept', 'ls', '-d', '/data'), '/data')
  await ok(w1, 'rm', '--force', 'kept')
})

test.serial('a moved volume is whole on its new home', async (t) => {
  const table = (host: LabHost): string => join(host.dataRoot, 'volumes/data/_data/table')
  const rows = 'row\n'.repeat(1000)
  await ok(m1, 'volume', 'create', 'data')
  writeFileSync(table(m1), rows)
  const mount = 'src=data,dst=/data,volume-label=shoal.home=one'
  await ok(
    m1,
    'service',
    'create',
    '-d',
    '--name',
    'db',
    '--constraint',
    'node.role==manager',
    '--stop-signal',
    'KILL',
    '--mount',
    mount,
    image,
    'sleep',
    '600',
  )
  await running(m1, 'db', 1, 120)
  // Starting a task on the new home could flush its whole disk.
  await ok(m1, 'service', 'update', '-d', '--replicas', '0', '--constraint-rm', 'node.role==manager', 'db')
  await until('the volume can move', 60, () => succeeds(m1, ['volume', 'move', '--dry-run', 'data', 'w1']))
  await succeeds(m1, ['volume', 'move', 'data', 'w1'])
  await l.kill(w1)
  t.true(read(table(w1)) === rows, 'the table is unchanged')
})

test.serial('a snapshot of the Raft log is on disk when its commit returns', async (t) => {
  const path = join(w1.dataRoot, 'snapshot')
  const file = await nodeDisk().createFile(path)
  await file.write(Buffer.from('state'))
  await file.commit()
  await l.kill(w1)
  t.is(read(path), 'state')
})

test.serial('lab kill loses an unflushed write, and keeps a flushed one', async (t) => {
  const [flushed, unflushed] = [join(w1.dataRoot, 'flushed'), join(w1.dataRoot, 'unflushed')]
  await writeSynced(flushed, 'kept')
  // Any process of the machine can call sync(2) in between.
  await until('a write is lost', 60, async () => {
    writeFileSync(unflushed, 'lost')
    await command.ok('kill', 'w1')
    return read(unflushed) !== 'lost'
  })
  t.is(read(flushed), 'kept')
})

test.serial("a file system that is not the host's disk is not shut down", async (t) => {
  execFileSync('mount', ['-t', 'tmpfs', 'other', w1.dataRoot])
  t.teardown(() => void execFileSync('umount', [w1.dataRoot]))
  await t.throwsAsync(discardUnflushedWrites(w1), { code: 'foreignDisk' })
})

test.serial('a snapshot has the disks, and down releases them', async (t) => {
  const file = join(w1.dataRoot, 'saved')
  writeFileSync(file, 'before')
  t.is(await command.ok('exec', 'm1', ...command.words('kill', 'm1').flat()), 'm1 is off')
  await command.ok('save', 'one')
  writeFileSync(file, 'after')
  await command.ok('exec', 'm1', ...command.words('restore', 'one').flat())
  t.is(read(file), 'before')
  t.regex(await command.ok('config'), /^disk: 2048m$/m)
  await command.ok('down')
  t.deepEqual(command.kernelObjects(), [])
  await until('the loop devices are free', 60, async () => !execFileSync('losetup').includes(l.plan.dir))
})
