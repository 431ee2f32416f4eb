// Clients of a running shim: attach, exec, terminals, frames.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { defaultSeccompProfile, native } from '../../src/runtime/index.js'
import { cgroupFolders, defaultCaps, eventually, makeConfig, seccompAgent, traces } from './helpers.js'
import { run, sh, shims } from './shim-helpers.js'

const { base, container } = shims('streams')

run('started with --wait-start, the process runs only when start is asked for, and attach loses nothing', async (t) => {
  const c = container(sh('cat; echo bye >&2'), { stdin: true, stdinOnce: true })
  const lines = await c.start('--wait-start')
  t.deepEqual(
    lines.map((l) => l['stage']),
    ['created'],
  )
  t.is(c.json('state.json')['status'], 'created')
  const s = await c.connect()
  t.true((await s.ask({ op: 'subscribe' }))['ok'])
  t.true((await s.ask({ op: 'attach', stdin: true, stdout: true, stderr: true }))['ok'])
  t.true((await s.ask({ op: 'start' }))['ok'])
  t.is((await s.ask({ op: 'start' }))['error'].code, 'EALREADY')
  t.is((await s.ask({ op: 'hello', version: 7 }))['status'], 'running')
  s.send('i', 'one\n')
  await s.until(() => s.stdout === 'one\n', 'the echo')
  s.send('i', 'two\n')
  s.send('i', '')
  await s.event('eof')
  t.is(s.stdout, 'one\ntwo\n')
  t.is(s.stderr, 'bye\n')
  t.is((await s.event('exit'))['exitCode'], 0)
  t.true(c.has('exit.json'))
  await c.ended()
})

run('a failed start answers the error, leaves nothing, and ends the shim with status 1', async (t) => {
  const c = container(makeConfig(['nope']))
  await c.start('--wait-start')
  const s = await c.connect()
  const answer = await s.ask({ op: 'start' })
  t.like(answer['error'], { stage: 'exec', code: 'ENOENT' })
  await c.ended()
  t.false(c.has('exit.json'))
  t.deepEqual(cgroupFolders(c.cgroup), [])
  t.deepEqual(traces(c.id), [])
})

run('several clients see the same output, and one that does not read holds up nobody', async (t) => {
  const c = container(sh('read x; yes 0123456789abcdef | head -c 6000000; echo; echo end'), { stdin: true })
  await c.start('--wait-start')
  const [fast, slow] = [await c.connect(), await c.connect()]
  for (const s of [fast, slow]) await s.ask({ op: 'attach', stdout: true, stderr: true, stdin: s === fast })
  await fast.ask({ op: 'start' })
  slow.pauseReading()
  fast.send('i', 'go\n')
  await fast.event('eof')
  slow.resumeReading()
  await slow.event('eof')
  const lost = slow.events.filter((e) => e['event'] === 'dropped').reduce((n, e) => n + (e['bytes'] as number), 0)
  t.true(lost > 0)
  const total = 6_000_000 + '\nend\n'.length
  t.is(slow.stdout.length + lost, total)
  const gaps = fast.events.filter((e) => e['event'] === 'dropped').reduce((n, e) => n + (e['bytes'] as number), 0)
  t.is(fast.stdout.length + gaps, total)
  await c.ended()
  t.is(c.log().length, total)
})

run('a terminal has a size, echoes, and is resized', async (t) => {
  const c = container(
    makeConfig(['/bin/sh'], (c) => (c['process'].terminal = true)),
    { tty: true, ttyWidth: 101, ttyHeight: 33 },
  )
  await c.start('--wait-start')
  const s = await c.connect()
  await s.ask({ op: 'attach', stdin: true, stdout: true, stderr: true })
  await s.ask({ op: 'start' })
  s.send('i', 'stty size; test -t 0 && readlink /proc/self/fd/0; ls -l /dev/console\n')
  await s.until(
    () => s.stdout.includes('33 101') && s.stdout.includes('/dev/pts/0') && /crw.*\/dev\/console/.test(s.stdout),
    'size and name',
  )
  t.true((await s.ask({ op: 'resize', width: 90, height: 20 }))['ok'])
  s.send('i', 'stty size\n')
  await s.until(() => s.stdout.includes('20 90'), 'the new size')
  s.send('i', 'exit 7\n')
  t.truthy(await s.event('eof'))
  await c.ended()
  t.is(c.json('exit.json')['exitCode'], 7)
  t.is(c.log('stderr'), '')
})

run('exec runs beside the process, in its namespaces and cgroup, with its own exit status', async (t) => {
  const c = container(sh('echo $$ > /tmp/pid; sleep 1000'))
  await c.start()
  const watch = await c.connect()
  await watch.ask({ op: 'subscribe' })
  const s = await c.connect()
  const process = {
    ...makeConfig([
      '/bin/sh',
      '-c',
      'cat; hostname; echo e >&2; cat /proc/self/cgroup | head -1; ps | grep -c "[s]leep 1000"; exit 9',
    ])['process'],
  }
  const made = await s.ask({ op: 'exec', exec: 'e1', process, tty: false, stdin: true })
  t.true(made['ok'], JSON.stringify(made))
  t.is(typeof made['pid'], 'number')
  t.is((await s.ask({ op: 'exec', exec: 'e1', process }))['error'].code, 'EEXIST')
  await s.ask({ op: 'attach', exec: 'e1', stdin: true, stdout: true, stderr: true })
  t.true((await s.ask({ op: 'execStart', exec: 'e1' }))['ok'])
  s.send('i', 'typed\n')
  s.send('i', '')
  await s.event('eof')
  t.regex(s.stdout, /^typed\nbox\n\d+:.*:\/\n[12]\n$/)
  t.is(s.stderr, 'e\n')
  const exit = await watch.event('execExit')
  t.like(exit, { exec: 'e1', exitCode: 9 })
  t.is((await s.ask({ op: 'attach', exec: 'e1', stdout: true }))['error'].code, 'ENOENT')
  await s.ask({ op: 'exec', exec: 'e2', process: { ...process, args: ['nothing-here'] } })
  t.like((await s.ask({ op: 'execStart', exec: 'e2' }))['error'], { stage: 'exec', code: 'ENOENT' })
  t.is(c.log(), '')
  await s.ask({ op: 'signal', signal: 9 })
  await c.ended()
  t.is(c.json('exit.json')['exitCode'], 137)
  t.is(c.json('exit.json')['signal'], 9)
})

run('an exec process that a program of the container stops holds up nobody but who waits for it', async (t) => {
  const c = container(sh('sleep 1000'))
  await c.start()
  const s = await c.connect()
  const process_ = makeConfig(['/bin/echo', 'well'])['process']
  const { pid } = (await s.ask({ op: 'exec', exec: 'stopped', process: process_ })) as { pid: number }
  // As root in the container may: the process is one of its pid namespace.
  process.kill(pid, 'SIGSTOP')
  const started = s.ask({ op: 'execStart', exec: 'stopped' })
  t.like(await s.ask({ op: 'hello', version: 1 }), { ok: true, status: 'running' })
  const other = await s.ask({ op: 'exec', exec: 'other', process: process_ })
  t.true(other['ok'])
  await s.ask({ op: 'subscribe' })
  t.true((await s.ask({ op: 'execStart', exec: 'other' }))['ok'])
  t.like(await s.event('execExit'), { exec: 'other', exitCode: 0 })
  process.kill(pid, 'SIGCONT')
  t.true((await started)['ok'])
  await s.until(() => s.events.filter((e) => e['event'] === 'execExit').length === 2, 'the end of both')
  const again = (await s.ask({ op: 'exec', exec: 'again', process: process_ })) as { pid: number }
  process.kill(again.pid, 'SIGSTOP')
  void s.ask({ op: 'execStart', exec: 'again' }).catch(() => {})
  t.true((await s.ask({ op: 'delete', force: true }))['ok'])
  await c.ended()
  t.deepEqual([traces(c.id), cgroupFolders(c.cgroup)], [[], []])
})

run('exec with a terminal', async (t) => {
  const c = container(sh('sleep 1000'))
  await c.start()
  const s = await c.connect()
  const process = { ...makeConfig(['/bin/sh'])['process'], terminal: true, consoleSize: { width: 77, height: 22 } }
  await s.ask({ op: 'exec', exec: 't', process, tty: true, stdin: true })
  await s.ask({ op: 'attach', exec: 't', stdin: true, stdout: true })
  await s.ask({ op: 'execStart', exec: 't' })
  s.send('i', 'stty size\n')
  await s.until(() => s.stdout.includes('22 77'), 'the size')
  t.true((await s.ask({ op: 'resize', exec: 't', width: 60, height: 10 }))['ok'])
  s.send('i', 'stty size; exit\n')
  await s.event('eof')
  t.regex(s.stdout, /10 60/)
  await s.ask({ op: 'delete', force: true })
  await c.ended()
})

run('the default filter is enforced, also on exec', async (t) => {
  const bpf = await native().seccompCompile(JSON.stringify(defaultSeccompProfile(defaultCaps)), defaultCaps)
  const c = container(sh('grep Seccomp: /proc/self/status; unshare -m true 2>&1; sleep 1000'), {
    seccomp: 'seccomp.bpf',
  })
  writeFileSync(join(c.dir, 'seccomp.bpf'), bpf)
  await c.start()
  await eventually(() => /unshare/.test(c.log()), 'the refusal')
  t.regex(c.log(), /Seccomp:\t2\n.*unshare.*Operation not permitted/s)
  const s = await c.connect()
  await s.ask({
    op: 'exec',
    exec: 'x',
    process: makeConfig(['/bin/sh', '-c', 'grep Seccomp: /proc/self/status'])['process'],
  })
  await s.ask({ op: 'attach', exec: 'x', stdout: true })
  await s.ask({ op: 'execStart', exec: 'x' })
  await s.event('eof')
  t.is(s.stdout, 'Seccomp:\t2\n')
  await s.ask({ op: 'delete', force: true })
  await c.ended()
})

run('exec processes have a descriptor of their own at the seccomp agent', async (t) => {
  const listenerPath = join(base, 'agent.sock')
  const agent = await seccompAgent(listenerPath)
  t.teardown(agent.stop)
  const profile = { defaultAction: 'SCMP_ACT_ALLOW', listenerPath }
  const config = sh('sleep 1000', (c) => {
    c['linux'].seccomp = profile
  })
  const c = container(config, { seccomp: 'seccomp.bpf' })
  writeFileSync(join(c.dir, 'seccomp.bpf'), await native().seccompCompile(JSON.stringify(profile), []))
  await c.start()
  const s = await c.connect()
  const { pid } = await s.ask({ op: 'exec', exec: 'x', process: makeConfig(['/bin/sleep', '1000'])['process'] })
  await s.ask({ op: 'execStart', exec: 'x' })
  await eventually(() => agent.told.length === 2, 'both descriptors')
  t.is(agent.told[1]!['pid'], pid)
  t.is(agent.told[1]!['state'].status, 'running')
  await s.ask({ op: 'delete', force: true })
  await c.ended()
})

run('frames outside of the protocol are refused, unknown operations are answered', async (t) => {
  const c = container(sh('sleep 1000'))
  await c.start()
  const s = await c.connect()
  t.is((await s.ask({ op: 'fly' }))['error'].code, 'ENOSYS')
  t.is((await s.ask({ op: 'exec' }))['error'].code, 'EINVAL')
  t.is((await s.ask({ op: 'attach', exec: 'none' }))['error'].code, 'ENOENT')
  s.send('q', 'x')
  await s.until(() => s.closed, 'the close').catch(() => {})
  const again = await c.connect()
  await again.ask({ op: 'delete', force: true })
  await c.ended()
  t.true(s.closed)
})
