// --userns-remap and --userns=host, through the daemon.

import { execFileSync } from 'node:child_process'
import { mkdirSync, readFileSync, readlinkSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import test from 'ava'
import { missingKernelFeature, requireProgram } from '../support/skip.js'
import { startShoal } from './buildkit/shoal-build.js'
import { docker, type LabHost, ok, running, swarm, until, webImage } from './support.js'
import { type RemappedLab, ROOT, remappedLab } from './userns.js'

/** Programs that are looked for when a container asks for them. */
const OTHERS = ['--add-runtime', 'other-runc=runc', '--add-runtime', 'other-crun=crun']
const MAPPED = ['--userns-remap', 'shifted', '--live-restore', ...OTHERS]
let l: RemappedLab
let h: LabHost
let image: string

test.before(async () => {
  l = await remappedLab('userns', '10.92.41', ...MAPPED)
  h = l.lab.plan.hosts[0]!
  image = await webImage(l.lab, h)
})
test.after.always(async () => {
  await l?.close()
})

const inside = (...args: string[]): Promise<string> => ok(h, 'run', '--rm', ...args)
const sh = (script: string, ...flags: string[]): Promise<string> => inside(...flags, image, 'sh', '-c', script)
const refusal = async (...args: string[]): Promise<string> =>
  (await docker(h, ['run', '--rm', ...args, image, 'true'])).stderr
const pidOf = async (name: string): Promise<number> => Number(await ok(h, 'inspect', '-f', '{{.State.Pid}}', name))
/** Real, effective, saved and file system id of a container's first process. */
const uidsOf = async (name: string): Promise<string[]> =>
  /^Uid:\s+(.*)$/m.exec(readFileSync(`/proc/${await pidOf(name)}/status`, 'utf8'))![1]!.split(/\s+/)
const restart = async (...flags: string[]): Promise<void> => {
  l.setFlags(...flags)
  process.kill(l.lab.daemonPid(h), 'SIGTERM')
  await until('the daemon ended', 60, async () => !l.lab.isUp(h))
  await l.lab.startDaemon(h)
}

test.serial('root of a container is an ordinary user of the host, with its rights inside', async (t) => {
  t.regex(await ok(h, 'info', '-f', '{{.SecurityOptions}}'), /name=userns/)
  await ok(h, 'run', '-d', '--name', 'web', '-p', '8080:80', image)
  t.deepEqual(await uidsOf('web'), Array(4).fill(String(ROOT)))
  t.is(await ok(h, 'exec', 'web', 'id', '-u'), '0')
  t.is(await ok(h, 'exec', '-u', '5:6', 'web', 'sh', '-c', 'id -u; id -g; echo told >/dev/stdout'), '5\n6\ntold')
  t.is(await inside('-t', image, 'stat', '-c', '%u:%g', '/dev/console'), '0:5')
  t.regex(
    execFileSync('nsenter', [`--net=/run/netns/${h.netns}`, 'curl', '-sf', `http://${h.address}:8080/`], {
      encoding: 'utf8',
    }),
    /./,
  )
  const rights = `set -e
    ping -c1 127.0.0.1 >/dev/null
    ip link add name d0 type veth && ls /sys/class/net
    touch /etc/hosts /etc/new && chown 7:8 /etc/new && stat -c '%u %g %n' /etc/hosts /etc/new /bin/busybox`
  t.regex(
    await sh(rights, '--cap-add', 'NET_ADMIN'),
    /\bd0\b[\s\S]*0 0 \/etc\/hosts\n7 8 \/etc\/new\n0 0 \/bin\/busybox$/,
  )
  // What the kernel asks the host's root for.
  t.regex(await sh('mknod /tmp/sda b 8 0 2>&1; cat /proc/kcore 2>&1 | head -c1; dmesg 2>&1 | tail -1'), /not permitted/)
})

test.serial('what needs the rights of the host is refused without --userns=host, and had with it', async (t) => {
  t.regex(await refusal('--privileged'), /privileged mode is incompatible with user namespaces.*use --userns=host/)
  t.regex(
    await refusal('--network', 'host'),
    /cannot share the host's network namespace when user namespaces are enabled/,
  )
  t.regex(await refusal('--pid', 'host'), /cannot share the host PID namespace when user namespaces are enabled/)
  t.regex(await refusal('-u', '70000'), /user 70000:0 is outside the ID range of userns-remap/)
  const map = 'cat /proc/self/uid_map'
  t.regex(await sh(map, '--userns=host', '--privileged', '--network=host', '--pid=host'), /^\s*0 +0 +4294967295$/)
  t.regex(await sh(map), new RegExp(`^\\s*0 +${ROOT} +65536$`))
})

test.serial('files have one owner, from whichever side they are seen', async (t) => {
  await ok(
    h,
    'run',
    '--name',
    'files',
    '-v',
    'data:/data',
    image,
    'sh',
    '-c',
    'mkdir /d && touch /d/f /data/f && chown 5:6 /d/f /data/f',
  )
  const owners = "stat -c '%u:%g' /data/f"
  t.is(await sh(owners, '-v', 'data:/data'), '5:6')
  t.is(await sh(owners, '-v', 'data:/data', '--userns=host'), '5:6')
  const onDisk = statSync(join(h.dataRoot, 'volumes/data/_data/f'))
  t.deepEqual([onDisk.uid, onDisk.gid], [5, 6])
  const layer = join(h.dataRoot, 'image/containers', await ok(h, 'inspect', '-f', '{{.Id}}', 'files'), 'upper')
  t.deepEqual([statSync(`${layer}/d`).uid, statSync(`${layer}/d/f`).uid], [0, 5])
  await ok(h, 'commit', 'files', 'made')
  t.is(await inside('--userns=host', 'made', 'stat', '-c', '%u:%g', '/d/f'), '5:6')
  t.is(await inside('made', 'stat', '-c', '%u:%g', '/d/f'), '5:6')
  // A change of what the image has, and its removal.
  t.is(await inside('made', 'sh', '-c', 'echo x >>/d/f && stat -c %u /d/f && rm -r /d && ls /d 2>&1 | wc -l'), '5\n1')

  // A file of the host is none of the container's root.
  const dir = join(dirname(h.socket), 'of-host')
  mkdirSync(dir, { mode: 0o755 })
  writeFileSync(join(dir, 'f'), 'x', { mode: 0o600 })
  t.regex(
    await sh('stat -c %u /h/f; cat /h/f 2>&1; touch /h/g 2>&1; true', '-v', `${dir}:/h`),
    /^65534\n.*denied\n.*denied$/,
  )
})

const listed = (file: string): string => execFileSync('tar', ['--numeric-owner', '-tvf', file], { encoding: 'utf8' })

test.serial('cp and export speak of the ids inside, whether a container runs or not', async (t) => {
  const dir = join(dirname(h.socket), 'cp')
  mkdirSync(join(dir, 'in/deep'), { recursive: true })
  writeFileSync(join(dir, 'in/deep/f'), 'x')
  execFileSync('chown', ['-R', '21:22', join(dir, 'in')])
  for (const name of ['web', 'files']) {
    await ok(h, 'cp', '-a', join(dir, 'in'), `${name}:/tmp/in`)
    execFileSync('sh', ['-c', `docker -H unix://${h.socket} cp ${name}:/tmp/in - >${dir}/tar`])
    t.regex(listed(join(dir, 'tar')), /21\/22 .*in\/deep\/f/, name)
  }
  t.is(await ok(h, 'exec', 'web', 'stat', '-c', '%u:%g', '/tmp/in/deep/f'), '21:22')
  await ok(h, 'export', '-o', join(dir, 'tar'), 'web')
  t.regex(listed(join(dir, 'tar')), /21\/22 .*tmp\/in\/deep\/f/)
})

test.serial('containers that share a namespace share their users', async (t) => {
  const users = async (name: string): Promise<string> => readlinkSync(`/proc/${await pidOf(name)}/ns/user`)
  await ok(h, 'run', '-d', '--name', 'lender', '--ipc', 'shareable', image)
  const own = await users('lender')
  for (const flag of ['--network', '--pid', '--ipc']) {
    await ok(h, 'run', '-d', '--name', 'guest', flag, 'container:lender', image, 'sleep', '1000')
    t.is(await users('guest'), own, flag)
    await ok(h, 'rm', '-f', 'guest')
  }
  t.not(await users('web'), own)
  t.regex(await refusal('--network', 'container:lender', '--pid', 'container:web'), /different user namespaces/)
  await ok(h, 'run', '-d', '--name', 'of-host', '--userns=host', image)
  t.regex(await refusal('--network', 'container:of-host'), /runs in the host's user namespace.*--userns=host/)
  t.is(
    await sh('wget -qO- 127.0.0.1 >/dev/null && echo heard', '--userns=host', '--network', 'container:lender'),
    'heard',
  )
  await ok(h, 'rm', '-f', 'lender', 'of-host')
})

test.serial('builds, devices and secrets of services', async (t) => {
  const context = join(dirname(h.socket), 'context')
  mkdirSync(context)
  writeFileSync(join(context, 'f'), 'x')
  writeFileSync(
    join(context, 'Dockerfile'),
    `FROM ${image}\nCOPY --chown=3:4 f /f\nRUN cat /proc/self/uid_map >/map && chown 5 /map\n`,
  )
  await ok(h, 'build', '-q', '-t', 'built', context)
  t.regex(
    await inside('--userns=host', 'built', 'sh', '-c', "stat -c '%u:%g' /f /map; cat /map"),
    new RegExp(`^3:4\n5:0\n\\s*0 +${ROOT}`),
  )
  // The same by BuildKit's protocol, with files that are no part of the image.
  const mounts = ['type=cache,target=/cache', 'type=secret,id=s', 'type=bind,target=/context'].map(
    (m) => `--mount=${m}`,
  )
  const step = 'cp /context/f /cache/f; cat /proc/self/uid_map /run/secrets/s >/map; stat -c %u:%g /cache/f >>/map'
  writeFileSync(join(context, 'Dockerfile'), `FROM ${image}\nRUN ${mounts.join(' ')} ${step}; chown 5 /map\n`)
  const secret = ['--secret', `id=s,src=${join(context, 'f')}`]
  const made = await startShoal(h, ['build', '--progress=plain', ...secret, '-t', 'built:2', context]).done
  t.is(made.status, 0, made.stderr)
  t.regex(
    await inside('--userns=host', 'built:2', 'sh', '-c', "stat -c '%u:%g' /map; cat /map"),
    new RegExp(`^5:0\n\\s*0 +${ROOT} +65536\nx0:0$`),
  )
  t.is(await sh("echo x >/dev/fuse0; stat -c '%u %t' /dev/fuse0", '--device', '/dev/null:/dev/fuse0'), '0 1')

  await swarm(l.lab)
  writeFileSync(join(context, 'secret'), 'hidden')
  await ok(h, 'secret', 'create', 'pass', join(context, 'secret'))
  const command = ['sh', '-c', "stat -c '%u:%g' /run/secrets/pass >/out; cat /run/secrets/pass >>/out; sleep 1000"]
  await ok(
    h,
    'service',
    'create',
    '-d',
    '--name',
    'svc',
    '--init',
    '--secret',
    'source=pass,uid=9,gid=8,mode=0400',
    image,
    ...command,
  )
  const [task] = await running(h, 'svc', 1, 60)
  const id = task!.Status.ContainerStatus!.ContainerID
  await until('the secret was read', 60, async () => (await ok(h, 'exec', id, 'cat', '/out')).endsWith('hidden'))
  t.is(await ok(h, 'exec', id, 'cat', '/out'), '9:8\nhidden')
  await ok(h, 'swarm', 'leave', '--force')
})

for (const runtime of ['other-runc', 'other-crun'])
  test.serial(`${runtime} runs containers in user namespaces, too`, async (t) => {
    requireProgram(runtime.replace('other-', ''))
    const probe =
      "cat /proc/self/uid_map; touch /data/x; stat -c '%u %n' /data/x /etc/hosts /bin/busybox; echo told >/dev/stdout"
    const r = await docker(h, [
      'run',
      '--rm',
      '--runtime',
      runtime,
      '-v',
      `by-${runtime}:/data`,
      image,
      'sh',
      '-c',
      probe,
    ])
    if (runtime === 'other-crun' && /cgroups in hybrid mode not supported/.test(r.stderr))
      return missingKernelFeature(t, 'a cgroup hierarchy that is only v1 or only v2, which crun needs')
    t.regex(r.stdout, new RegExp(`^\\s*0 +${ROOT} +65536\n0 /data/x\n0 /etc/hosts\n0 /bin/busybox\ntold\n$`), r.stderr)
    t.is(statSync('/dev/null').uid, 0, "the host's device is the host's")
  })

test.serial('containers outlive the daemon, and the setting', async (t) => {
  await ok(h, 'exec', 'web', 'touch', '/made')
  const pid = await pidOf('web')
  await restart(...MAPPED)
  t.is(await pidOf('web'), pid)
  t.is(await ok(h, 'exec', 'web', 'stat', '-c', '%u', '/made'), '0')
  // Without the setting it runs on as it is, and is the host's from its next start on.
  await restart('--live-restore')
  t.deepEqual(await uidsOf('web'), Array(4).fill(String(ROOT)))
  await ok(h, 'cp', 'web:/made', join(dirname(h.socket), 'made'))
  t.is(await ok(h, 'exec', 'web', 'stat', '-c', '%u', '/made'), '0')
  t.notRegex(await ok(h, 'info', '-f', '{{.SecurityOptions}}'), /userns/)
  await ok(h, 'restart', '-t', '0', 'web')
  t.deepEqual(await uidsOf('web'), Array(4).fill('0'))
  t.is(await ok(h, 'exec', 'web', 'stat', '-c', '%u', '/made'), '0')
  await ok(h, 'run', '-d', '--name', 'strong', '--privileged', image)

  // dockerd's own choice of a user, made where there is none.
  await restart('--userns-remap', 'default', '--live-restore')
  const [, start] = /^dockremap:(\d+):65536$/m.exec(l.read('/etc/subuid'))!
  t.is(start, '100000')
  t.regex(l.read('/etc/passwd'), /^dockremap:/m)
  await ok(h, 'restart', '-t', '0', 'web', 'strong')
  t.deepEqual(await uidsOf('web'), Array(4).fill(start))
  t.is(await ok(h, 'exec', 'web', 'stat', '-c', '%u', '/made'), '0')
  t.deepEqual(await uidsOf('strong'), Array(4).fill('0'), 'it was allowed when it was made')
})
