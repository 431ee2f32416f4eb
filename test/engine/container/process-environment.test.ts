// What a container's process is given, on the real shim, layers and networks.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { until } from '../../support/until.js'
import { lab, nothingIsLeft, rm, run, runToEnd, sh, started, trapping } from '../support/containers.js'

run('what cannot be run is reported in docker words with 127 and 126, and leaves nothing running', async (t) => {
  const refusal = async (cmd: string[]) => {
    const { id } = await lab.call('create', { Image: 'busybox:test', Cmd: cmd }, { name: '' })
    const error = await t.throwsAsync(lab.call('start', id))
    const { state } = await lab.call('get', id)
    await rm(id)
    return { error: error as unknown as { message: string; kind: string; fields: object }, state }
  }
  const missing = await refusal(['nope'])
  t.regex(missing.error.message, /exec: "nope": executable file not found in \$PATH: unknown$/)
  t.like(missing, {
    error: { kind: 'invalid', fields: { exitCode: 127 } },
    state: { status: 'created', exitCode: 127 },
  })
  t.regex((await refusal(['/no/such'])).error.message, /no such file or directory/)
  const denied = await refusal(['/etc/passwd'])
  t.regex(denied.error.message, /permission denied/)
  t.like(denied, { error: { fields: { exitCode: 126 } }, state: { exitCode: 126 } })
})

run('user, groups, directory, variables and host name are as asked', async (t) => {
  const { stdout } = await runToEnd(
    sh('id; pwd; echo $FROM $MINE $HOME; hostname; cat /proc/self/status | grep Cap', {
      User: 'bin',
      WorkingDir: '/made/up',
      Env: ['MINE=1'],
      Hostname: 'named',
      HostConfig: { GroupAdd: ['5'], CapDrop: ['ALL'], CapAdd: ['CHOWN'] },
    }),
  )
  t.regex(stdout, /uid=2\(bin\) gid=2\(bin\) groups=2\(bin\),5,77\(extra\)|groups=2\(bin\),77\(extra\),5/)
  t.regex(stdout, /^\/made\/up$/m)
  t.regex(stdout, /^image 1 \/bin$/m)
  t.regex(stdout, /^named$/m)
  t.regex(stdout, /CapEff:\t0000000000000000/)
  t.regex(stdout, /CapBnd:\t0000000000000001/)
  const { id } = await lab.call('create', sh('true', { User: 'ghost' }), { name: '' })
  t.is(
    (await t.throwsAsync(lab.call('start', id)))!.message,
    'unable to find user ghost: no matching entries in passwd file',
  )
  await rm(id)
})

run('limits are written to the cgroup, and can be changed while it runs', async (t) => {
  const id = await started(sh('sleep 60', { HostConfig: { Memory: 64 * 2 ** 20, PidsLimit: 50, NanoCpus: 5e8 } }))
  const stats = await lab.call('stats', id)
  t.is(stats.memoryLimitBytes, 64 * 2 ** 20)
  t.is(stats.pidsLimit, 50)
  t.true(stats.pidsCurrent >= 1)
  t.true(stats.memoryUsageBytes > 0)
  t.is(stats.networks[0].name, 'eth0')
  await lab.call('update', id, { Memory: 128 * 2 ** 20, PidsLimit: 60 })
  t.like(await lab.call('stats', id), { memoryLimitBytes: 128 * 2 ** 20, pidsLimit: 60 })
  t.is((await lab.call('get', id)).hostConfig.Memory, 128 * 2 ** 20)
  await rm(id)
})

run('the memory limit kills, and the record says so', async (t) => {
  const { id } = await lab.call(
    'create',
    sh('x=$(yes | head -c 100000000); echo $x | wc', {
      HostConfig: { Memory: 16 * 2 ** 20, MemorySwap: 16 * 2 ** 20 },
    }),
    { name: '' },
  )
  const w = await lab.call('waitBegin', id, 'next-exit')
  await lab.call('start', id)
  const { exitCode } = await lab.call('waited', w)
  t.not(exitCode, 0)
  t.true((await lab.call('get', id)).state.oomKilled)
  await rm(id)
})

run("messages quote a failed health check without the task's secrets", async (t) => {
  const path = join(lab.root, 'secret')
  writeFileSync(path, 'k3y-0f-the-api\n')
  const body = sh('sleep 1d', {
    Healthcheck: { Test: ['CMD-SHELL', 'echo bad key $(cat /key); exit 1'], Interval: 5e7, Retries: 1 },
    HostConfig: { Mounts: [{ Type: 'bind', Source: path, Target: '/key' }] },
  })
  const { id } = await lab.call('create', body, { name: '', secretFiles: [{ name: 'api', path }] })
  await lab.call('start', id)
  const check = await until('the check has run', async () => (await lab.call('get', id)).state.health?.log[0])
  t.like(check, { output: 'bad key k3y-0f-the-api\n', redactedOutput: 'bad key <api>\n' })
  await rm(id)
})

run('containers of one network find each other by name; connect and disconnect work while running', async (t) => {
  await lab.call('createNetwork', 'netone')
  const server = await started(sh('sleep 60', { HostConfig: { NetworkMode: 'netone' } }), 'server')
  t.is(
    (await runToEnd(sh('ping -c1 -W2 server >/dev/null && echo reached', { HostConfig: { NetworkMode: 'netone' } })))
      .stdout,
    'reached\n',
  )
  const other = await started(sh('sleep 60'), 'other')
  await lab.call('connect', other, 'netone', { Aliases: ['alias1'] })
  t.deepEqual(Object.keys((await lab.call('get', other)).endpoints).sort(), ['bridge', 'netone'])
  t.is(
    (await runToEnd(sh('ping -c1 -W2 alias1 >/dev/null && echo reached', { HostConfig: { NetworkMode: 'netone' } })))
      .stdout,
    'reached\n',
  )
  await lab.call('disconnect', other, 'netone', false)
  t.deepEqual(Object.keys((await lab.call('get', other)).endpoints), ['bridge'])
  const shared = await runToEnd(
    sh('hostname; ip addr show eth0 | grep -c inet', {
      HostConfig: { NetworkMode: `container:server`, PidMode: 'container:server' },
    }),
  )
  t.is(shared.exitCode, 0)
  t.is(shared.stdout.split('\n')[0], server.slice(0, 12))
  t.is((await runToEnd(sh('ip link | grep -c eth0', { HostConfig: { NetworkMode: 'none' } }))).stdout, '0\n')
  await rm(server)
  await rm(other)
})

run(
  'a link on a network of its own is a name there, may come before its container, and is of that network alone',
  async (t) => {
    for (const name of ['linkone', 'linktwo']) await lab.call('createNetwork', name)
    const first = await started(sh('sleep 60', { HostConfig: { NetworkMode: 'linkone' } }), 'first')
    const EndpointsConfig = { linkone: { Links: ['first:Alpha', 'third:later'] } }
    const body = sh('sleep 60', {
      HostConfig: { NetworkMode: 'linkone', Links: ['first:Alpha', 'third:later'] },
      NetworkingConfig: { EndpointsConfig },
    })
    const second = await started(body, 'second')
    const resolves = async (name: string): Promise<boolean> => {
      const cmd = ['ping', '-c1', '-W2', name]
      const exec = await lab.call('exec', second, { cmd }, { tty: false, detachKeys: '' })
      await lab.call('output', exec.attachment)
      return (await lab.call('execInspect', exec.id)).exitCode === 0
    }
    t.true(await resolves('alpha'))
    t.false(await resolves('later'))
    const third = await started(sh('sleep 60', { HostConfig: { NetworkMode: 'linkone' } }), 'third')
    t.true(await resolves('later'))
    await lab.call('connect', first, 'linktwo', null)
    await lab.call('connect', second, 'linktwo', { Links: ['first:beta'] })
    await lab.call('disconnect', first, 'linkone', false)
    t.true(await resolves('beta'))
    t.false(await resolves('alpha'))
    const bad = {
      HostConfig: { NetworkMode: 'linkone' },
      NetworkingConfig: { EndpointsConfig: { linkone: { Links: 'x' } } },
    }
    t.regex((await t.throwsAsync(lab.call('create', sh('true', bad), { name: '' })))!.message, /^bad format for links/)
    for (const id of [first, second, third]) await rm(id)
  },
)

run('a container may be made before its network, and starts once there is one', async (t) => {
  const id = await lab.call('create', sh('sleep 60', { HostConfig: { NetworkMode: 'tocome' } }), { name: '' })
  t.is((await t.throwsAsync(lab.call('start', id.id)))!.message, 'network tocome not found')
  await lab.call('createNetwork', 'tocome')
  await lab.call('start', id.id)
  t.deepEqual(Object.keys((await lab.call('get', id.id)).endpoints), ['tocome'])
  await rm(id.id)
})

run('a seccomp profile of the user is obeyed', async (t) => {
  const profile = JSON.stringify({
    defaultAction: 'SCMP_ACT_ALLOW',
    syscalls: [{ names: ['mkdir', 'mkdirat'], action: 'SCMP_ACT_ERRNO' }],
  })
  const { stderr } = await runToEnd(sh('mkdir /x', { HostConfig: { SecurityOpt: [`seccomp=${profile}`] } }))
  t.regex(stderr, /mkdir.*Operation not permitted/)
  t.is(
    (await runToEnd(sh('grep Seccomp: /proc/self/status', { HostConfig: { SecurityOpt: ['seccomp=unconfined'] } })))
      .stdout,
    'Seccomp:\t0\n',
  )
  t.is(
    (
      await runToEnd(
        sh('grep -E "Seccomp:|NoNewPrivs" /proc/self/status', { HostConfig: { SecurityOpt: ['no-new-privileges'] } }),
      )
    ).stdout,
    'NoNewPrivs:\t1\nSeccomp:\t2\n',
  )
})

run('shared memory is shared with whom it may be, and limits of a process are set', async (t) => {
  const donor = await started(sh('echo here > /dev/shm/f; sleep 60', { HostConfig: { IpcMode: 'shareable' } }), 'donor')
  const { stdout } = await runToEnd(
    sh('while [ ! -s /dev/shm/f ]; do :; done; cat /dev/shm/f', { HostConfig: { IpcMode: 'container:donor' } }),
  )
  t.is(stdout, 'here\n')
  await rm(donor)
  const closed = await started(sh('sleep 60'), 'closed')
  const { id } = await lab.call('create', sh('true', { HostConfig: { IpcMode: 'container:closed' } }), { name: '' })
  t.regex((await t.throwsAsync(lab.call('start', id)))!.message, /non-shareable IPC/)
  await rm(id)
  await rm(closed)
  const limits = await runToEnd(
    sh('ulimit -n; ulimit -c; ulimit -Hc; grep " /dev/shm " /proc/mounts', {
      HostConfig: {
        ShmSize: 2 ** 20,
        Ulimits: [
          { Name: 'nofile', Soft: 100, Hard: 200 },
          { Name: 'core', Soft: -1, Hard: -1 },
        ],
      },
    }),
  )
  t.regex(limits.stdout, /^100\nunlimited\nunlimited\n.*size=1024k/)
})

run('with --init the program has an init that hands on signals, reaps, and ends as it does', async (t) => {
  const init = { HostConfig: { Init: true } }
  const { stdout, exitCode } = await runToEnd(sh('echo $$; cat /proc/1/comm; (sleep 0 &); exit 6', init))
  t.is(exitCode, 6)
  t.regex(stdout, /^[2-9]\d*\ndocker-init\n$/)
  const id = await trapping('exit 8', init)
  await lab.call('stop', id, { timeoutSeconds: 10 })
  t.is((await lab.call('get', id)).state.exitCode, 8)
  await rm(id)
})

nothingIsLeft()
