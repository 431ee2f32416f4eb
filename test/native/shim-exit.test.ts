// How processes and shims end, and what is left then.

import { spawn } from 'node:child_process'
import { closeSync, existsSync, openSync, readFileSync, rmdirSync } from 'node:fs'
import { join } from 'node:path'
import { native } from '../../src/runtime/index.js'
import { missingKernelFeature } from '../support/skip.js'
import { bin, cgroupFolders, controllerMount, deadline, eventually, isSanitized, traces } from './helpers.js'
import { run, sh, shims } from './shim-helpers.js'

const { container } = shims('end')

run('signals reach the process, and a trap sees them', async (t) => {
  const c = container(sh('trap "echo caught; exit 5" TERM; echo ready; while :; do sleep 0.1; done'))
  await c.start()
  const s = await c.connect()
  await eventually(() => c.log().includes('ready'), 'the trap')
  t.is((await s.ask({ op: 'signal', signal: 0 })).error.code, 'EINVAL')
  t.true((await s.ask({ op: 'signal', signal: 15 })).ok)
  await c.ended()
  t.is(c.json('exit.json').exitCode, 5)
  t.is(c.log(), 'ready\ncaught\n')
})

run('pause stops the process, resume lets it go on, and a paused container can be killed', async (t) => {
  const c = container(sh('i=0; while :; do i=$((i+1)); echo $i > /tmp/n; usleep 1000; done'))
  await c.start()
  const s = await c.connect()
  const n = (): string => (existsSync(join(c.dir, 'diff/tmp/n')) ? readFileSync(join(c.dir, 'diff/tmp/n'), 'utf8') : '')
  await eventually(() => n() !== '', 'the counter')
  t.true((await s.ask({ op: 'pause' })).ok)
  t.is((await s.ask({ op: 'hello', version: 1 })).status, 'paused')
  t.is(c.json('state.json').status, 'paused')
  const states = cgroupFolders(c.cgroup)
    .flatMap((folder) => ['freezer.state', 'cgroup.events'].map((file) => join(folder, file)))
    .filter((file) => existsSync(file))
  t.regex(states.map((file) => readFileSync(file, 'utf8')).join(''), /^FROZEN$|^frozen 1$/m)
  const still = n()
  t.true((await s.ask({ op: 'resume' })).ok)
  await eventually(() => n() !== still, 'the counter going on')
  await s.ask({ op: 'pause' })
  t.is((await s.ask({ op: 'delete' })).error.code, 'EBUSY')
  t.true((await s.ask({ op: 'delete', force: true })).ok)
  await c.ended()
  t.deepEqual(cgroupFolders(c.cgroup), [])
})

run('a process killed for memory is recorded as such, with an event', async (t) => {
  const c = container(
    sh(
      'head -c 200000000 /dev/zero | tail; sleep 0',
      (c) => (c.linux.resources.memory = { limit: 20 << 20, swap: 20 << 20 }),
    ),
  )
  await c.start('--wait-start')
  const s = await c.connect()
  await s.ask({ op: 'subscribe' })
  await s.ask({ op: 'start' })
  t.truthy(await s.event('oom'))
  t.true((await s.event('exit')).oomKilled)
  await c.ended()
  t.true(c.json('exit.json').oomKilled)
  t.is(c.json('exit.json').oomBelowLimit, undefined)
})

run('a process that waits for memory because it is not to be killed has the event too', async (t) => {
  if (controllerMount('memory').v2) return missingKernelFeature(t, 'the memory controller of cgroup v1')
  const c = container(
    sh(
      'x=a; while true; do x=$x$x$x$x; done',
      (c) => (c.linux.resources.memory = { limit: 20 << 20, swap: 20 << 20, disableOOMKiller: true }),
    ),
  )
  await c.start('--wait-start')
  const s = await c.connect()
  await s.ask({ op: 'subscribe' })
  await s.ask({ op: 'start' })
  t.truthy(await s.event('oom'))
  t.true((await s.ask({ op: 'delete', force: true })).ok)
  await c.ended()
})

run('SIGKILL of the parent leaves the container running, and a new parent finds everything', async (t) => {
  const c = container(sh('read x; echo got $x; exit 4'), { stdin: true })
  const script = `
    import { native } from ${JSON.stringify(new URL('../../src/runtime/index.js', import.meta.url).href)}
    const r = native().spawnShim({ path: ${JSON.stringify(bin('shoal-shim'))}, args: [${JSON.stringify(c.dir)}], cwd: ${JSON.stringify(c.dir)} })
    process.stdout.write(String(r.pid)); setInterval(() => {}, 1000)`
  const parent = spawn(process.execPath, ['--input-type=module', '-e', script], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  await deadline(new Promise((resolve) => parent.stdout.once('data', resolve)), 'the shim')
  await eventually(() => c.has('state.json') && c.json('state.json').status === 'running', 'running')
  const dead = new Promise((resolve) => parent.once('exit', resolve))
  parent.kill('SIGKILL')
  await deadline(dead, 'the end of the parent')
  const state = c.json('state.json')
  t.true(existsSync(`/proc/${state.pid}`))
  const gone = native().pidfdWait(state.shimPid, state.shimStartTicks)
  const s = await c.connect()
  await s.ask({ op: 'attach', stdin: true, stdout: true })
  s.send('i', 'again\n')
  await s.event('eof')
  t.is(s.stdout, 'got again\n')
  await deadline(gone, 'the end of the shim')
  t.is(c.json('exit.json').exitCode, 4)
  t.deepEqual(traces(c.id), [])
})

run('SIGKILL of the shim while it waits for start takes the created process with it', async (t) => {
  const c = container(sh('sleep 1000'))
  await c.start('--wait-start')
  const pid = c.json('state.json').pid as number
  process.kill(c.shim!.pid, 'SIGKILL')
  await c.ended()
  await eventually(
    () => !existsSync(`/proc/${pid}`) || /^State:\tZ/m.test(readFileSync(`/proc/${pid}/status`, 'utf8')),
    'the end of the process',
  )
  for (const folder of cgroupFolders(c.cgroup)) rmdirSync(folder)
  t.deepEqual(traces(c.id), [])
})

run('an idle shim is one thread within one MiB of memory', async (t) => {
  const c = container(sh('sleep 1000'))
  await c.start()
  const status = readFileSync(`/proc/${c.shim!.pid}/status`, 'utf8')
  const rss = Number(/^VmRSS:\s+(\d+) kB/m.exec(status)![1])
  t.log(`VmRSS ${rss} kB`)
  t.true(rss <= (isSanitized ? 32 * 1024 : 1024)) // ASan has shadow memory
  t.regex(status, /^Threads:\t1$/m)
  const s = await c.connect()
  await s.ask({ op: 'delete', force: true })
  await c.ended()
})

run('many containers started at once all end with their own status, and leave nothing', async (t) => {
  const all = Array.from({ length: 40 }, (_, i) => ({ i, c: container(sh(`echo ${i}; exit ${i}`)) }))
  await Promise.all(all.map(({ c }) => c.run()))
  for (const { i, c } of all) {
    t.is(c.json('exit.json').exitCode, i)
    t.is(c.log(), `${i}\n`)
    t.deepEqual(cgroupFolders(c.cgroup), [])
  }
  t.deepEqual(traces(`native-test-${process.pid}`), [])
})

run('SIGKILL of the shim at any moment of its start leaves nothing that a kill and rmdir do not clean', async (t) => {
  for (let i = 0; i < 12; i++) {
    const c = container(sh('sleep 1000'))
    const logFd = openSync(join(c.dir, 'shim.log'), 'a')
    const shim = native().spawnShim({ path: bin('shoal-shim'), args: [c.dir], cwd: c.dir, logFd })
    const gone = native().pidfdWait(shim.pid, 0)
    // A moment further on each time, from before its first step to after the process runs.
    await new Promise((resolve) => setTimeout(resolve, i * 3))
    process.kill(shim.pid, 'SIGKILL')
    await deadline(gone, 'the end of the shim')
    closeSync(shim.statusFd)
    closeSync(logFd)
    for (const folder of cgroupFolders(c.cgroup))
      for (const pid of readFileSync(join(folder, 'cgroup.procs'), 'utf8').split('\n').filter(Boolean))
        process.kill(Number(pid), 'SIGKILL')
    await eventually(() => traces(c.id).length === 0, 'the end of its processes')
    await eventually(() => {
      for (const folder of cgroupFolders(c.cgroup)) {
        try {
          rmdirSync(folder)
        } catch {
          return false
        }
      }
      return true
    }, 'the removal of its cgroups')
  }
  t.pass()
})
