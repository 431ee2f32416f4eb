// Host shutdown without a daemon: shims stop their containers, each with its own stop signal and timeout
import { existsSync, mkdirSync, readFileSync, rmdirSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { moveKeeperToLeaf } from '../../src/daemon/cgroups.js'
import { canRunContainers } from '../support/root.js'
import { bin, eventually, exec, type Json, makeConfig, TestContainer } from './helpers.js'
import { Manager } from './manager.js'
import { workplace } from './workplace.js'

const run = canRunContainers ? test.serial : test.skip
const { base, image } = workplace('stop')

const SIGUSR1 = 10

async function started(script: string, stop?: Json, dir = base): Promise<TestContainer> {
  const c = new TestContainer(dir, image, makeConfig(['/bin/sh', '-c', script]), stop ? { stop } : {})
  await c.start()
  return c
}

const OBEYS = 'trap "echo asked; exit 5" USR1; echo up; while :; do sleep 0.05; done'
const DEAF = 'trap "" TERM; echo up; while :; do sleep 0.05; done'

run('SIGTERM to the shim is the stop signal to the container, in whose time it ends', async (t) => {
  const c = await started(OBEYS, { signal: SIGUSR1, timeoutSeconds: 60 })
  await eventually(() => c.log().includes('up'), 'the trap')
  process.kill(c.shim!.pid, 'SIGTERM')
  await c.ended()
  t.like(c.json('exit.json'), { exitCode: 5, signal: 0 })
  t.is(c.log(), 'up\nasked\n')
})

run('one that does not listen is killed when its time is over, and not before', async (t) => {
  const c = await started(DEAF, { signal: 15, timeoutSeconds: 1 })
  await eventually(() => c.log().includes('up'), 'the trap')
  const begun = performance.now()
  process.kill(c.shim!.pid, 'SIGTERM')
  process.kill(c.shim!.pid, 'SIGTERM')
  await c.ended()
  t.true(performance.now() - begun >= 1000)
  t.like(c.json('exit.json'), { exitCode: 137, signal: 9 })
})

run('a paused container hears it too, and one that was never started is gone', async (t) => {
  const c = await started(OBEYS, { signal: SIGUSR1, timeoutSeconds: -1 })
  await eventually(() => c.log().includes('up'), 'the trap')
  const s = await c.connect()
  await s.ask({ op: 'hello', version: 1 })
  t.like(await s.ask({ op: 'pause' }), { ok: true })
  process.kill(c.shim!.pid, 'SIGTERM')
  await c.ended()
  s.close()
  t.is(c.json('exit.json').exitCode, 5)
  const created = new TestContainer(base, image, makeConfig(['/bin/sleep', '1000']))
  await created.start('--wait-start')
  process.kill(created.shim!.pid, 'SIGTERM')
  await created.ended()
  t.false(existsSync(join(created.dir, 'shim.sock')))
})

run('the delegate service can be moved to a leaf cgroup, and on SIGTERM waits for all containers', async (t) => {
  const dir = join(base, 'containers')
  mkdirSync(dir)
  const quick = await started(OBEYS, { signal: SIGUSR1, timeoutSeconds: 60 }, dir)
  const deaf = await started(DEAF, { signal: 15, timeoutSeconds: 1 }, dir)
  for (const c of [quick, deaf]) await eventually(() => c.log().includes('up'), 'the trap')
  const manager = Manager.start(join(base, 'manager'))
  t.teardown(() => manager.close())
  const group = join(manager.groupOf('', ''), `keeper-${process.pid}`)
  mkdirSync(group)
  const pidFile = join(base, 'keeper.pid')
  const keeper = exec('sh', [
    '-c',
    'echo $$ > "$0/cgroup.procs"; echo $$ > "$1"; exec "$2" --keep "$3"',
    group,
    pidFile,
    bin('shoal-shim'),
    dir,
  ])
  const readPid = (): string => (existsSync(pidFile) ? readFileSync(pidFile, 'utf8').trim() : '')
  await eventually(
    () => readPid() !== '' && readFileSync(`/proc/${readPid()}/comm`, 'utf8') === 'shoal-keeper\n',
    'it has started',
  )
  const pid = readPid()
  moveKeeperToLeaf(group)
  t.is(readFileSync(join(group, 'cgroup.procs'), 'utf8'), '')
  t.is(readFileSync(join(group, 'keeper/cgroup.procs'), 'utf8').trim(), pid)
  process.kill(Number(pid), 'SIGTERM')
  const r = await keeper
  t.like(r, { code: 0, stdout: 'stopping 2 containers\n' }, r.stderr)
  t.is(quick.json('exit.json').exitCode, 5)
  t.is(deaf.json('exit.json').exitCode, 137)
  for (const g of ['keeper', '']) rmdirSync(join(group, g))
})
