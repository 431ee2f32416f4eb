// `swarm create`, `node add`, `backup rebuild` and their context, with a real sshd. Each test continues with the swarm of the one before.

import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { CLIENT_VERSION } from '../../src/cli/version.js'
import { requireProgram } from '../support/skip.js'
import { until } from '../support/until.js'
import { INSTALL_SHOAL, type SshHost, SshLab } from './ssh-lab.js'
import { type Lab, type LabHost, lab, ok, type Result } from './support.js'

const NET = '10.102.1'
const SOCKET = '/run/shoal/shoal.sock'
const CREATE = 'swarm create --dependencies=false'
const M1 = `admin@${NET}.11`
const M2 = `admin@${NET}.12:2222`
/** An alias with settings for interactive use, behind a jump host. */
const M3_CONFIG = `Host third
HostName ${NET}.13
User root
ProxyJump ${M2}
RequestTTY force
RemoteCommand tmux attach`

let l: Lab
let laptop: SshLab
/** A host that has another engine beside Shoal. */
let m1: SshHost
/** A host that has another SSH port, and tcsh with a login script that prints. */
let m2: SshHost
/** A host on which Shoal is not installed. */
let m3: SshHost

test.before(async (t) => {
  t.timeout(300_000)
  const tcsh = requireProgram('tcsh')
  l = await lab('icreate', NET, 3, 0)
  laptop = new SshLab(l)
  const hosts = l.plan.hosts as [LabHost, LabHost, LabHost]
  m1 = await laptop.startSshd(hosts[0], { otherEngine: hosts[2] })
  m2 = await laptop.startSshd(hosts[1], { port: 2222 })
  m3 = await laptop.startSshd(hosts[2], { isInstalled: false })
  await m2.exec(`usermod -s ${tcsh} admin; echo 'echo swarm=none; echo -n Welcome' >/run/admin/.cshrc`)
  laptop.configure(M3_CONFIG)
  // This path is too long for a socket.
  laptop.env.TMPDIR = join(laptop.dir, 'temporary files'.repeat(8))
  mkdirSync(laptop.env.TMPDIR)
})
test.after.always(() => l?.down())

let hasFailed = false

/** Declares a test that needs the result of those before it. */
function step(title: string, body: (t: ExecutionContext) => Promise<void>): void {
  test.serial(title, async (t) => {
    t.timeout(300_000)
    t.false(hasFailed, 'an earlier test has failed')
    hasFailed = true
    await body(t)
    hasFailed = false
  })
}

async function succeeds(t: ExecutionContext, line: string): Promise<Result> {
  const result = await laptop.shoal(...line.split(' '))
  t.is(result.status, 0, result.stderr)
  return result
}

async function fails(t: ExecutionContext, line: string, message: RegExp): Promise<void> {
  const { status, stderr } = await laptop.shoal(...line.split(' '))
  t.regex(stderr, message)
  t.is(status, 1)
}

/** Writes the package that the commands find by default. */
function writePackage(installScript: string): void {
  mkdirSync(join(laptop.dir, 'shoal-9'), { recursive: true })
  writeFileSync(join(laptop.dir, 'shoal-9/install.sh'), `#!/bin/sh\n${installScript}\n`, { mode: 0o755 })
  execFileSync('tar', ['-czf', `shoal-${CLIENT_VERSION}-linux-${process.arch}.tar.gz`, 'shoal-9'], { cwd: laptop.dir })
}

function controlMastersEnd(): Promise<boolean> {
  const directories = laptop.commandLines().match(/\/tmp\/shoal-ssh-\w+/g)!
  const isRunning = async (): Promise<boolean> =>
    (await laptop.run('pgrep', '-f', `${laptop.dir}/ssh_config`)).status === 0
  return until('no ssh and no socket is left', async () => !directories.some(existsSync) && !(await isRunning()))
}

step('bad input and an unreachable host change nothing', async (t) => {
  const closedPort =
    /^ann@corp.test@\S+ ssh: connect to host .*"ssh -p 23 ann@corp.test@[\d.]+" works.*\nNo host was changed.\n$/
  await fails(t, `${CREATE} ${M2} ann@corp.test@${NET}.11:23`, closedPort)
  await fails(t, `${CREATE} root@[::1]:2222`, /connect to host ::1 port 2222/)
  await fails(t, `${CREATE} ${M1},${M2}`, /^invalid host .*not commas/)
  await fails(t, `${CREATE} root@`, /^invalid host "root@"/)
  await fails(t, `${CREATE} ${M1} root@${NET}.11`, /has the host name "m1", like admin@/)
  await fails(t, `${CREATE} third`, /^third: Shoal is not installed: specify a package .*--arch \w+64/)
  await fails(t, `${CREATE} --package /nowhere.deb third`, /no such file/)
  const other = process.arch === 'x64' ? 'arm64' : 'amd64'
  const tree = `shoal-1-linux-${other}`
  mkdirSync(join(laptop.dir, tree, 'DEBIAN'), { recursive: true })
  writeFileSync(join(laptop.dir, tree, 'DEBIAN/control'), `Package: shoal\nVersion: 1\nArchitecture: ${other}\n`)
  await laptop.run(
    'sh',
    '-c',
    `dpkg-deb -b ${tree} renamed.deb; tar -czf renamed.tgz ${tree}; touch shoal_1_${other}.deb`,
  )
  for (const file of [`shoal_1_${other}.deb`, 'renamed.deb', 'renamed.tgz'])
    await fails(t, `${CREATE} --package ${file} third`, /is for \w+64: specify one for \w+64, such as shoal.*\nNo host/)
  t.false(existsSync(join(laptop.dir, '.docker')))
})

step('a host whose sudo is slow is named', async (t) => {
  m1.program('sudo', 'while [ -e "$0" ]; do sleep 0.5; done; exit 1')
  const { running, done } = laptop.start('shoal', ...CREATE.split(' '), M1)
  await Promise.race([once(running.stdout!, 'data'), done])
  await m1.exec('rm /usr/local/bin/sudo')
  t.regex((await done).stdout, /^admin@\S+ waiting for the host.*\/etc\/hosts\n/)
})

step('a refused login is explained', async (t) => {
  // This is what cloud-init's disable_root writes.
  await m1.exec(`sed -i 's/^/command="echo Use the user admin.; echo; exit 142" /' /run/keys-root`)
  await fails(t, `${CREATE} root@${NET}.11`, /^root@\S+ Use the user admin.\n/)
  await fails(t, `-H ssh://root@${NET}.11 ps`, /status 142: Use the user admin/)
  await fails(t, `${CREATE} ann@${NET}.12:2222`, /run "ssh-copy-id -p 2222 ann@[\d.]+"/)

  t.teardown(() => laptop.configure(M3_CONFIG))
  const knownHosts = join(laptop.dir, 'other_hosts')
  writeFileSync(knownHosts, `[${NET}.12]:2222 ${readFileSync(join(laptop.dir, 'key.pub'))}`)
  laptop.configure(`UserKnownHostsFile ${knownHosts}\nLogLevel QUIET\nHost ${NET}.11\nStrictHostKeyChecking yes`)
  await fails(t, `${CREATE} ${M1} ${M2}`, /key is unknown.*\n.*key has changed.*"ssh-keygen -R '\[[\d.]+\]:2222'"/)
})

step("with the user's own control master, a user with sudo gets a context that works", async (t) => {
  laptop.configure(`ControlMaster auto\nControlPath ${laptop.dir}/master\nControlPersist 60`)
  t.teardown(async () => {
    await laptop.run('ssh', '-O', 'exit', M1)
    laptop.configure(M3_CONFIG)
  })
  await laptop.run('ssh', M1, 'true')
  const logins = m1.logins()
  // With a docker that refuses a socket's path, the context is saved as by version 0.4.0.
  writeFileSync(join(laptop.dir, 'bin/docker'), '#!/bin/sh\necho Docker version 20.10.24', { mode: 0o755 })
  const { stdout, stderr } = await succeeds(t, `${CREATE} --use=false ${M1}`)
  rmSync(join(laptop.dir, 'bin/docker'))
  t.is(m1.logins(), logins)
  t.regex(stdout, /added the user to the group docker/)
  t.regex(stderr, /WARNING: .*docker will reach the other engine/)
  t.regex((await succeeds(t, 'context ls')).stdout, /^default \*.*\nswarm .*\.11 *$/m)
  await succeeds(t, '--context swarm node ls')
})

step('after a refused join, the command says to run it again', async (t) => {
  t.teardown(() => m2.exec(INSTALL_SHOAL))
  await m2.exec('rm /usr/local/bin/shoal')
  // The daemon receives a damaged token.
  m2.program('shoal', 'stdbuf -o0 tr W X | /run/program/bin/shoal "$@"')
  await fails(t, `${CREATE} ${M1} ${M2}`, /:2222: .*token.*\n.*run the command again/)
})

step('a second run adds a host with one login each, and with the token in no command line', async (t) => {
  const expectedLogins = [m1.logins() + 1, m2.logins() + 1]
  const { stdout, stderr } = await succeeds(t, `${CREATE} ${M2} ${M1}`)
  t.regex(stdout, /m1 is a manager of this swarm.*m2 is a manager of this swarm/s)
  t.deepEqual([m1.logins(), m2.logins()], expectedLogins)
  t.regex(stderr, /Current context is now "swarm"\ndocker keeps the context "default"/)
  t.regex(stderr, /:2222: docker cannot connect, since a login script .*Welcome/)
  const sudoLog = await m2.exec('cat /run/sudo.log')
  t.regex(sudoLog, /dial-stdio/)
  t.notRegex(sudoLog + laptop.commandLines(), /SWMTKN/)
  const [context] = JSON.parse((await succeeds(t, 'context inspect')).stdout)
  t.deepEqual(context.Metadata.ShoalManagers, [`ssh://${M1}${SOCKET}`, `ssh://${M2}${SOCKET}`])
  await m2.exec('[ ! -e /usr/local/bin/docker ]')
  await controlMastersEnd()
})

step('docker reaches the swarm on a host that has another engine', async (t) => {
  t.is(await m1.exec('docker info --format {{.Name}}'), 'm3')
  t.like(await laptop.run('docker', 'context', 'show'), { stdout: 'default\n' })
  t.like(await laptop.run('docker', '--context', 'swarm', 'info', '--format', '{{.Name}}'), { stdout: 'm1\n' })
})

step('after Ctrl-C or a lost connection, an installation finishes and no ssh is left', async (t) => {
  writePackage('touch /run/started; while [ -e /run/started ]; do echo waiting; sleep 0.1; done; touch /run/finished')
  const exists = (path: string): Promise<string> => until(`${path} exists`, () => m3.exec(`ls ${path} || true`))
  for (const isInterrupt of [true, false]) {
    const { running, done } = laptop.start('shoal', 'node', 'add', '--dependencies=false', 'third')
    await exists('/run/started')
    if (isInterrupt) process.kill(-running.pid!, 'SIGINT')
    else m3.disconnect()
    const { stderr } = await done
    if (isInterrupt) t.is(running.signalCode, 'SIGINT')
    else t.regex(stderr, /^third: the SSH connection was lost/m)
    await controlMastersEnd()
    await m3.exec('rm -f /run/finished /run/started')
    await exists('/run/finished')
  }
})

step('a host without Shoal is given it through a jump host, with a command for docker', async (t) => {
  writePackage(INSTALL_SHOAL)
  for (const server of [m1, m3]) server.program('apt-get', 'exit 0')
  await fails(t, `${CREATE} third`, /context "swarm" exists, for ssh:\/\/admin@/)
  const expectedLogins = [m1.logins() + 1, m3.logins() + 1]
  t.regex((await succeeds(t, `node add --role manager third ${M1}`)).stdout, /^third: m3 is a manager of this swarm/m)
  t.deepEqual([m1.logins(), m3.logins()], expectedLogins)
  t.like(await laptop.run('docker', '-H', `ssh://root@${NET}.13${SOCKET}`, 'info', '-f', '{{.Name}}'), {
    stdout: 'm3\n',
  })
})

step('the context fails over, and a host does not silently join beside the manager that it replaces', async (t) => {
  const lostId = await ok(m1.host, 'info', '--format', '{{.Swarm.NodeID}}')
  await ok(m1.host, 'swarm', 'leave', '--force')
  const status = (): Promise<string> =>
    ok(m2.host, 'node', 'inspect', '-f', '{{.Status.State}}', lostId).catch(() => 'ready')
  await until('m1 is not ready', async () => (await status()) !== 'ready', 120_000)
  await fails(t, `${CREATE} ${M2} ${M1}`, new RegExp(`run shoal node rm --force ${lostId} first\nNo host was changed`))
  laptop.configure(`${M3_CONFIG}\nHost ${NET}.11\nPort 23`)
  await fails(t, 'swarm leave', /may act on one host: choose it with shoal -H ssh:\/\/third/)
  laptop.configure(M3_CONFIG)
  await fails(t, 'node rm self', /using ssh:.*"self" is the node at ssh:\/\/admin@/s)
  const { stderr } = await succeeds(t, `node add --dependencies=false ${M1}`)
  t.regex(stderr, new RegExp(`^WARNING: .*counts towards the quorum.*node rm --force ${lostId}$`, 'm'))
})

step('the context uses no host of another swarm', async (t) => {
  for (const { host } of [m1, m2]) {
    await ok(host, 'swarm', 'leave', '--force')
    await ok(host, 'swarm', 'init')
  }
  await fails(t, `${CREATE} --name other ${M1} ${M2}`, /:2222: is in a swarm already/)
  laptop.configure(`Host third ${NET}.11\nHostName ${NET}.11\nPort 23`)
  await fails(t, 'secret ls', /no manager is available.*Connection refused.*in another swarm/s)
})

step('one command rebuilds a lost swarm on a bare host, and the context forgets the old manager', async (t) => {
  requireProgram('restic')
  const target = mkdtempSync('/var/tmp/swarm-create-')
  t.teardown(() => rmSync(target, { recursive: true }))
  laptop.configure(M3_CONFIG)
  await succeeds(t, `${CREATE} --name shop ${M1}`)
  await succeeds(t, 'secret create kept key.pub')
  await succeeds(t, `backup target add --output main.key main ${target}`)
  await succeeds(t, 'backup run')
  for (const { host } of [m1, m3]) await ok(host, 'swarm', 'leave', '--force')
  await m3.exec(`rm /usr/local/bin/shoal /usr/local/bin/shoald
    for name in restic mkfs.btrfs; do ! file=$(command -v $name) || mount --bind /dev/null $file; done`)
  m3.program('apt-get', 'echo "$@" >>/run/apt.log')

  const rebuild = 'backup rebuild --key-file main.key'
  await fails(t, `${rebuild} --name shop ${target}`, /^--name applies only to a rebuild over SSH/)
  await fails(t, `${rebuild} ${target} ${M2}`, /:2222: is in a swarm already.*\nNo host was changed/)
  await fails(t, `${rebuild} --read-only --name shop ${target} third`, /^context "shop" exists, for ssh:\/\/admin@/)
  await fails(t, `${rebuild} --name shop ${target}/other third`, /^third: .*there are no backups at .*\n.*again/m)
  t.regex(await m3.exec('cat /run/apt.log'), /install -y .*restic btrfs-progs( wireguard-go)?$/m)

  t.regex((await succeeds(t, `${rebuild} --name shop ${target} third`)).stdout, /is now its only manager/)
  const [context] = JSON.parse((await succeeds(t, 'context inspect')).stdout)
  t.like(context, { Name: 'shop', Endpoints: { docker: { Host: `ssh://third${SOCKET}` } } })
  t.deepEqual(context.Metadata.ShoalManagers, [`ssh://third${SOCKET}`])
  t.is((await succeeds(t, 'secret ls --format {{.Name}}')).stdout, 'kept\n')
  t.false(laptop.commandLines().includes(readFileSync(join(laptop.dir, 'main.key'), 'utf8').trim()))
})
