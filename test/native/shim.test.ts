// The shim with real containers: documents in, a process as they say, its end on disk.
import { spawn } from 'node:child_process'
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { cgroupFolders, controllerMount, eventually, type Json, makeConfig, traces } from './helpers.js'
import { run, sh, shims } from './shim-helpers.js'

const { base, container } = shims('shim')

run('a container runs, and its exit status, log and state are on disk', async (t) => {
  const c = container(sh('echo out; echo err >&2; exit 3'))
  const lines = await c.start()
  t.deepEqual(
    lines.map((l) => l['stage']),
    ['created', 'running'],
  )
  await c.ended()
  const exit = c.json('exit.json')
  t.is(exit['exitCode'], 3)
  t.is(exit['signal'], 0)
  t.is(exit['oomKilled'], false)
  t.is(c.log('stdout'), 'out\n')
  t.is(c.log('stderr'), 'err\n')
  t.is(c.json('state.json')['status'], 'stopped')
  t.false(c.has('shim.sock'))
})

run('nothing is left behind: no mount, no cgroup, no process', async (t) => {
  const c = container(sh('sleep 0'))
  await c.run()
  t.deepEqual(traces(c.id), [])
  t.deepEqual(cgroupFolders(c.cgroup), [])
  t.deepEqual(readdirSync(join(c.dir, 'rootfs')), [])
})

run('a command that is not found is stage exec with ENOENT, one that is not executable EACCES', async (t) => {
  const missing = container(makeConfig(['no-such-program']))
  const [, last] = await missing.start()
  t.is(last?.['error'].stage, 'exec')
  t.is(last?.['error'].code, 'ENOENT')
  t.regex(last?.['error'].message, /no-such-program/)
  await missing.ended()
  t.false(missing.has('exit.json'))
  t.deepEqual(cgroupFolders(missing.cgroup), [])
  const folder = container(makeConfig(['/etc']))
  t.is((await folder.start()).at(-1)?.['error'].code, 'EACCES')
  const noFile = container(makeConfig(['/nowhere/x']))
  t.is((await noFile.start()).at(-1)?.['error'].code, 'ENOENT')
})

run('an error says its stage, call and path', async (t) => {
  const bad = container(
    makeConfig(['true'], (c) =>
      c['mounts'].push({ destination: '/x', type: 'bind', source: '/no/such/source', options: ['rbind'] }),
    ),
  )
  const [error] = await bad.start()
  t.like(error?.['error'], { stage: 'mount', syscall: 'open_tree', code: 'ENOENT', path: '/no/such/source' })
  const unknown = container(
    makeConfig(['true'], (c) => (c['process'].rlimits = [{ type: 'RLIMIT_FLY', soft: 1, hard: 1 }])),
  )
  t.like((await unknown.start())[0]?.['error'], { stage: 'process', code: 'EINVAL' })
  const limit = container(makeConfig(['true'], (c) => (c['linux'].resources.cpu = { quota: 5 })))
  t.like((await limit.start())[0]?.['error'], { stage: 'cgroup', syscall: 'write' })
  t.deepEqual(cgroupFolders(limit.cgroup), [])
  const sysctl = container(makeConfig(['true'], (c) => (c['linux'].sysctl = { 'kernel.pid_max': '99' })))
  t.like((await sysctl.start())[0]?.['error'], { stage: 'sysctl', code: 'EPERM' })
})

run('the process sees the hostname, user, capabilities, limits and environment of its document', async (t) => {
  const c = container(
    sh(
      'hostname; id -u; id -g; id -G; pwd; echo $HOME $X; grep -E "^(Cap|NoNew|Seccomp:)" /proc/self/status; ulimit -n; umask',
      (c) => {
        c['process'].user = { uid: 1000, gid: 1000, additionalGids: [5, 7], umask: 0o027 }
        c['process'].cwd = '/made/by/the/shim'
        c['process'].noNewPrivileges = true
        c['process'].env.push('X=y')
        c['process'].capabilities.ambient = ['CAP_NET_RAW']
        c['process'].capabilities.inheritable = ['CAP_NET_RAW']
        c['process'].rlimits = [{ type: 'RLIMIT_NOFILE', soft: 6, hard: 222 }] // fewer than its making takes
      },
    ),
  )
  t.is((await c.run())['exitCode'], 0)
  const caps = '00000000a80425fb'
  t.deepEqual(c.log('stdout').trim().split('\n'), [
    'box',
    '1000',
    '1000',
    '1000 5 7',
    '/made/by/the/shim',
    '/home/web y',
    'CapInh:\t0000000000002000',
    'CapPrm:\t0000000000002000',
    'CapEff:\t0000000000002000',
    `CapBnd:\t${caps}`,
    'CapAmb:\t0000000000002000',
    'NoNewPrivs:\t1',
    'Seccomp:\t0',
    '6',
    '0027',
  ])
})

run('masked and read-only paths hold, and standard devices work', async (t) => {
  const c = container(
    sh(`wc -c < /proc/keys; ls /sys/firmware | wc -l; (echo 1 > /proc/sys/vm/swappiness) 2>&1
        head -c 4 /dev/zero | wc -c; echo x > /dev/null; (mknod /tmp/d b 8 0 && head -c1 /tmp/d) 2>&1; ls /dev`),
  )
  t.is((await c.run())['exitCode'], 0)
  const out = c.log('stdout')
  t.regex(out, /^0\n0\n/)
  t.regex(out, /swappiness: Read-only file system/)
  t.regex(out, /^4$/m)
  t.regex(out, /\/tmp\/d: Operation not permitted/)
  for (const name of ['full', 'null', 'ptmx', 'random', 'stdin', 'tty', 'urandom', 'zero'])
    t.regex(out, new RegExp(`^${name}$`, 'm'))
})

run('limits are in the cgroup, seen from both sides', async (t) => {
  const c = container(
    sh('cat /proc/self/cgroup; echo end:/; read x', (c) => {
      c['linux'].resources.memory = { limit: 50 << 20, swap: 60 << 20, reservation: 10 << 20 }
      c['linux'].resources.cpu = { shares: 512, quota: 20000, period: 50000, cpus: '0' }
      c['linux'].resources.pids = { limit: 33 }
    }),
    { stdin: true },
  )
  await c.start()
  const read = (controller: string, v1: string, v2: string): string => {
    const m = controllerMount(controller)
    return readFileSync(join(m.path + c.cgroup, m.v2 ? v2 : v1), 'utf8').trim()
  }
  t.is(read('memory', 'memory.limit_in_bytes', 'memory.max'), String(50 << 20))
  t.is(read('pids', 'pids.max', 'pids.max'), '33')
  t.is(read('cpuset', 'cpuset.cpus', 'cpuset.cpus'), '0')
  if (!controllerMount('cpu').v2) {
    t.is(read('cpu', 'cpu.shares', ''), '512')
    t.is(read('cpu', 'cpu.cfs_quota_us', ''), '20000')
    t.is(read('cpu', 'cpu.cfs_period_us', ''), '50000')
  }
  const s = await c.connect()
  const answer = await s.ask({ op: 'update', resources: { memory: { limit: 40 << 20 }, pids: { limit: 44 } } })
  t.true(answer['ok'])
  t.is(read('pids', 'pids.max', 'pids.max'), '44')
  t.is(read('memory', 'memory.limit_in_bytes', 'memory.max'), String(40 << 20))
  await eventually(() => c.log().includes('end:/'), 'the end of the list')
  await s.ask({ op: 'signal', signal: 9, all: true })
  await c.ended()
  for (const line of c.log().trim().split('\n')) t.regex(line, /:\/$/) // the cgroup namespace's root is the container's group
})

run('hooks have signals as usual, whatever the shim ignores and blocks', async (t) => {
  const out = join(base, 'hook-signals')
  const c = container(
    sh('true', (c) => {
      const hook = { path: '/bin/busybox', args: ['grep', '-E', 'Sig(Blk|Ign)', '/proc/self/status'] }
      c['annotations'] = { 'run.oci.hooks.stdout': out }
      c['hooks'] = { prestart: [hook], createRuntime: [hook], poststart: [hook], poststop: [hook] }
    }),
  )
  t.is((await c.run())['exitCode'], 0)
  const masks = [...readFileSync(out, 'utf8').matchAll(/:\t([0-9a-f]{16})$/gm)].map((m) => BigInt(`0x${m[1]}`))
  // From 32 on they are the C library's.
  t.deepEqual(
    masks.map((m) => m & 0x7fffffffn),
    Array(8).fill(0n),
  )
})

run('a network namespace given by path is joined', async (t) => {
  const holder = spawn('unshare', ['-n', 'sleep', '1000'], { stdio: 'ignore' })
  try {
    const own = readFileSync('/proc/self/ns/net', { flag: 'r' }).toString()
    t.is(own, '')
  } catch {}
  await eventually(() => {
    try {
      return (
        readdirSync(`/proc/${holder.pid}/ns`).length > 0 &&
        readFileSync(`/proc/${holder.pid}/comm`, 'utf8') === 'sleep\n'
      )
    } catch {
      return false
    }
  }, 'the namespace')
  const { readlinkSync } = await import('node:fs')
  const c = container(
    sh('readlink /proc/self/ns/net', (c) => {
      c['linux'].namespaces = c['linux'].namespaces.map((n: Json) =>
        n['type'] === 'network' ? { type: 'network', path: `/proc/${holder.pid}/ns/net` } : n,
      )
    }),
  )
  await c.run()
  t.is(c.log().trim(), readlinkSync(`/proc/${holder.pid}/ns/net`))
  holder.kill('SIGKILL')
})

run('bind mounts, read-only and read-write, files and folders', async (t) => {
  const src = join(base, 'src')
  mkdirSync(src)
  writeFileSync(join(src, 'f'), 'data')
  const c = container(
    sh('cat /a/f /b/c/file; (touch /a/x) 2>&1; touch /rw/y; ls /rw', (c) =>
      c['mounts'].push(
        { destination: '/a', type: 'bind', source: src, options: ['rbind', 'ro'] },
        { destination: '/b/c/file', type: 'bind', source: join(src, 'f'), options: ['bind'] },
        { destination: '/rw', type: 'bind', source: src, options: ['rbind', 'rprivate'] },
      ),
    ),
  )
  await c.run()
  t.regex(c.log(), /^datadatatouch: \/a\/x: Read-only file system\nf\ny\n$/)
})
