// npm run soak -- upgrade [FOLDER]: the packages of `npm run package` on a Debian with systemd, which runs in a container of a
// lab. Each is installed over itself, or over the earlier one in FOLDER. A container that mounts the API socket must still
// reach it, and the host check must find nothing.
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, readdirSync, renameSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { docker, lab, ok, until } from '../integration/support.js'

const ROOT = '/var/tmp/shoal-roots/bookworm-systemd.tar'
const NEW = 'build/package'
const earlier = process.argv[2] ?? NEW

const KINDS = [
  { suffix: '.deb', install: 'dpkg -i /root/package' },
  { suffix: '.tar.gz', install: 'cd "$(mktemp -d)" && tar -xf /root/package --strip-components=1 && ./install.sh' },
]

/** The watcher's image is empty but for links into /usr, which it mounts from its host. */
const START_WATCHER = `cd "$(mktemp -d)" && ln -s usr/bin usr/lib usr/lib64 . && tar -c . | shoal import - empty &&
  shoal run -d --name watcher -v /usr:/usr:ro -v /var/run/docker.sock:/sock empty /bin/sleep infinity`
const PING = `shoal exec watcher /bin/perl -MIO::Socket::UNIX -e \
  '$s = IO::Socket::UNIX->new("/sock") or die $!; print $s "GET /_ping HTTP/1.0\\r\\n\\r\\n"; print scalar <$s>'`

function packageIn(folder: string, suffix: string): string {
  const name = readdirSync(folder).find((f) => f.endsWith(suffix))
  assert(name, `${folder} has no ${suffix} file: run npm run package first`)
  return join(folder, name)
}

if (!existsSync(ROOT)) {
  mkdirSync(dirname(ROOT), { recursive: true })
  const words = ['--variant=minbase', '--include=systemd,systemd-sysv,dbus', 'bookworm', `${ROOT}.new.tar`]
  execFileSync('mmdebstrap', words, { stdio: 'inherit' })
  renameSync(`${ROOT}.new.tar`, ROOT)
}

const l = await lab('upgrade', '10.92.108', 1, 0)
try {
  const h = l.plan.hosts[0]!
  await ok(
    h,
    'import',
    '-c',
    'ENV container=docker',
    '-c',
    'ENV PATH=/usr/local/bin:/usr/sbin:/usr/bin',
    ROOT,
    'debian',
  )
  for (const { suffix, install } of KINDS) {
    const mounts = ['--tmpfs', '/run', '--tmpfs', '/run/lock', '-v', '/var/lib/shoal']
    await ok(h, 'run', '-dt', '--privileged', '--name', 'host', ...mounts, 'debian', '/sbin/init')
    const sh = (script: string): Promise<string> => ok(h, 'exec', 'host', 'sh', '-c', script)
    const installFrom = async (folder: string): Promise<void> => {
      await ok(h, 'cp', packageIn(folder, suffix), 'host:/root/package')
      await sh(install)
    }
    const check = (): Promise<string> => sh('shoal system check || true')
    const daemonPid = (): Promise<string> => sh('systemctl show --value --property=MainPID shoald')
    await until('systemd has started', 120, async () =>
      /running|degraded/.test((await docker(h, ['exec', 'host', 'systemctl', 'is-system-running'])).stdout),
    )
    await sh('! command -v nft iptables')
    await installFrom(earlier)
    await sh(START_WATCHER)
    assert.match(await sh(PING), / 200 /)
    const before = await daemonPid()
    await installFrom(NEW)
    assert.notEqual(await daemonPid(), before)
    assert.match(await sh(PING), / 200 /)
    assert.doesNotMatch(await check(), /^(fault|warning): (cgroups|sockets|firewall)/m)

    await sh('systemctl restart shoald.socket shoald.service')
    assert.match(await check(), /^fault: sockets: container watcher /m)
    await sh('shoal restart -t 0 watcher')
    assert.match(await sh(PING), / 200 /)
    assert.doesNotMatch(await check(), /sockets/)

    // The host has neither nft nor iptables, and the daemon needs neither.
    await sh('shoal swarm init --advertise-addr eth0')
    const server = `/bin/perl -MIO::Socket::INET -e '$s = IO::Socket::INET->new(LocalPort => 80, Listen => 1); print {$s->accept} "served" while 1'`
    await sh(`shoal service create --name web -p 8080:80 --mount type=bind,src=/usr,dst=/usr,ro empty ${server}`)
    const answer = 'timeout 5 bash -c "cat </dev/tcp/127.0.0.1/8080" || true'
    await until('the published port answers', 60, async () => (await sh(answer)) === 'served')
    await sh('shoal network doctor')
    await ok(h, 'rm', '-fv', 'host')
    console.log(`ok: ${packageIn(earlier, suffix)}, then ${packageIn(NEW, suffix)}`)
  }
} finally {
  await l.down()
}
