// Hosts in namespaces with a real dockerd and sshd. The caller runs in network, mount and PID namespaces of its own.
import { type ChildProcess, execFileSync, spawn, spawnSync } from 'node:child_process'
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, dirname, join, resolve } from 'node:path'
import { builtCheckout } from '../compatibility/previous-release.js'
import { requireRoot } from '../support/root.js'
import { requireProgram } from '../support/skip.js'
import { until } from '../support/until.js'

export const SUBNET = '10.97.8'
export const REGISTRY = `${SUBNET}.254:5000`
/** How the names of a lab's control groups begin. Several labs may run at once. */
const cgroupOf = (work: string): string => basename(work)

export interface Outcome {
  readonly status: number | null
  /** Standard output and error together. */
  readonly output: string
}

export interface RunOptions {
  readonly input?: string
  /** Gets each line of standard output. If it returns true, the command is killed with SIGKILL. */
  readonly killAt?: (line: string) => boolean
}

const sh = (script: string): string => execFileSync('sh', ['-ec', script], { encoding: 'utf8' })

function write(path: string, text: string, mode = 0o644): void {
  mkdirSync(dirname(path), { recursive: true })
  writeFileSync(path, text, { mode })
}

export class LabHost {
  readonly address: string
  readonly directory: string
  #boot: ChildProcess | null = null
  #initPid = 0
  #boots = 0

  constructor(
    readonly work: string,
    readonly name: string,
    private readonly number: number,
    settings: object,
  ) {
    this.address = `${SUBNET}.${10 + number}`
    this.directory = join(work, name)
    const at = (path: string): string => join(this.directory, 'upper', path)
    const unit = (name: string, command: string): void =>
      write(at(`usr/local/lib/units/${name}`), `#!/bin/sh\nPATH=${process.env.PATH}\nexec ${command}\n`, 0o755)
    const dockerd = requireProgram('dockerd')
    unit('docker.service', `${dockerd} --cgroup-parent /${cgroupOf(work)}/docker-${name}`)
    unit('ssh.service', `${requireProgram('sshd')} -D -e -f /dev/null -h ${work}/key -o StrictModes=no`)
    write(at('etc/resolv.conf'), 'nameserver 127.0.0.1\n')
    write(at('etc/shadow'), 'root:*:::::::\n', 0o600)
    write(
      at('etc/docker/daemon.json'),
      JSON.stringify({ 'insecure-registries': [REGISTRY], labels: [`rack=${name}`], ...settings }),
    )
    write(join(this.directory, 'root/.ssh/authorized_keys'), readFileSync(`${work}/key.pub`, 'utf8'))
    write(
      join(this.directory, 'root/.ssh/config'),
      `IdentityFile ${work}/key\nStrictHostKeyChecking accept-new\nLogLevel ERROR\n`,
    )
    for (const path of [at('usr/local/sbin'), join(this.directory, 'lib')]) mkdirSync(path, { recursive: true })
    copyFileSync('test/migrate/systemctl.sh', at('usr/local/sbin/systemctl'))
    // The client of the same version, as on a real host.
    symlinkSync(join(dirname(dockerd), '../bin/docker'), at('usr/local/sbin/docker'))
  }

  async boot(): Promise<void> {
    rmSync(join(this.directory, 'booted'), { force: true })
    const namespaces = ['--net', '--mount', '--uts', '--pid', '--fork', '--kill-child', '--mount-proc']
    const init = [resolve('test/migrate/swarm-host.sh'), this.directory, this.name, this.address]
    this.#boot = spawn('unshare', [...namespaces, ...init], { stdio: 'inherit', env: ENVIRONMENT })
    await until(`${this.name} boots`, () => existsSync(join(this.directory, 'booting')))
    this.#initPid = Number(readFileSync(`/proc/${this.#boot.pid}/task/${this.#boot.pid}/children`, 'utf8'))
    const link = `v${this.number}-${++this.#boots}`
    const mac = `02:00:00:00:00:0${this.number}`
    sh(
      `ip link add ${link} type veth peer name eth0 address ${mac} netns ${this.#initPid}; ip link set ${link} master br0 up`,
    )
    await until(`${this.name} has booted`, () => existsSync(join(this.directory, 'booted')))
  }

  /** Kills every process, and boots again. */
  async reboot(): Promise<void> {
    const ended = new Promise((done) => this.#boot!.once('close', done))
    process.kill(this.#initPid, 'SIGKILL')
    await ended
    sh(`ip link del v${this.number}-${this.#boots} 2>/dev/null || true`)
    await this.boot()
  }

  run(script: string, { input = '', killAt }: RunOptions = {}): Promise<Outcome> {
    const enter = ['-t', String(this.#initPid), '-n', '-m', '-u', '-p']
    const child = spawn('nsenter', [...enter, 'sh', '-ec', script], { env: ENVIRONMENT })
    let output = ''
    child.stderr.on('data', (text) => {
      output += text
    })
    child.stdout.setEncoding('utf8').on('data', (text: string) => {
      output += text
      // The command is the child of nsenter, if the script ends with `exec`.
      if (text.split('\n').some((line) => line !== '' && killAt?.(line)))
        sh(`kill -KILL $(cat /proc/${child.pid}/task/${child.pid}/children) 2>/dev/null || true`)
    })
    child.stdin.on('error', () => {}).end(input)
    return new Promise((done) => child.on('close', (status) => done({ status, output })))
  }

  /** The output of a script that has to succeed. */
  async ok(script: string, options?: RunOptions): Promise<string> {
    const { status, output } = await this.run(script, options)
    if (status !== 0) throw new Error(`${this.name}: ${script}: status ${status}\n${output}`)
    return output.trim()
  }
}

const ENVIRONMENT = { PATH: `/usr/local/sbin:/usr/local/bin:${process.env.PATH}`, HOME: '/root' }

/** A package for `prepare --package`. It installs the checkout `top`, with the package's settings. */
export function makePackage(work: string, top = process.env.SHOAL_STAGED ?? resolve('.')): string {
  write(
    `${work}/package/shoal-lab/install.sh`,
    `#!/bin/sh -e
mkdir -p /etc/shoal
cp ${resolve('packaging/daemon.json')} /etc/shoal/
ln -sf ${top}/bin/shoal ${top}/bin/shoald /usr/local/bin/
[ -e /usr/local/bin/node ] || ln -s ${process.execPath} /usr/local/bin/
printf '#!/bin/sh\\nexec /usr/local/bin/shoald --cgroup-parent /${cgroupOf(work)}-shoal-%s\\n' "$(hostname)" >/usr/local/lib/units/shoald.service
chmod +x /usr/local/lib/units/shoald.service
systemctl start shoald.service
until shoal version >/dev/null 2>&1; do sleep 0.2; done
`,
    0o755,
  )
  sh(`tar -C ${work}/package -czf ${work}/shoal.tar.gz shoal-lab`)
  return `${work}/shoal.tar.gz`
}

/** Installs this checkout or, with `release`, another checkout or a git revision. */
export async function install(hosts: readonly LabHost[], release?: string): Promise<void> {
  const { work } = hosts[0]!
  makePackage(work, release && builtCheckout(release))
  await Promise.all(hosts.map((host) => host.ok(`${work}/package/shoal-lab/install.sh`)))
}

/** Three hosts on a bridge that has a registry, and no route to anywhere else. `containerd`: dockerd's image store. */
export async function startHosts(work: string, { containerd = false } = {}): Promise<[LabHost, LabHost, LabHost]> {
  sh(`ip link set lo up; ip link add br0 address 02:00:00:00:00:fe type bridge; ip addr add ${SUBNET}.254/24 dev br0; ip link set br0 up
    ssh-keygen -q -t ed25519 -N '' -f ${work}/key`)
  write(
    `${work}/registry.yml`,
    JSON.stringify({
      version: '0.1',
      storage: { filesystem: { rootdirectory: `${work}/registry` } },
      http: { addr: REGISTRY },
    }),
  )
  spawn(requireProgram('docker-registry'), ['serve', `${work}/registry.yml`], { stdio: 'ignore' })
  const settings = containerd ? { features: { 'containerd-snapshotter': true } } : {}
  const hosts = [1, 2, 3].map((number) => new LabHost(work, `h${number}`, number, settings))
  await Promise.all(hosts.map((host) => host.boot()))
  for (const host of hosts)
    await until(`dockerd runs on ${host.name}`, async () => (await host.run('docker version')).status === 0)
  return hosts as [LabHost, LabHost, LabHost]
}

/** Runs this program again in namespaces of its own, with `--inside DIRECTORY`. There it calls `run`. */
export async function inNamespaces(inside: string | undefined, run: (work: string) => Promise<void>): Promise<void> {
  requireRoot()
  if (inside) {
    await run(inside)
    process.exit(0)
  }
  const work = mkdtempSync(join(tmpdir(), 'shoal-swarm-import-'))
  // The shell is the first process, and reaps orphans. All others end with it.
  const namespaces = ['--net', '--mount', '--pid', '--fork', '--kill-child', '--mount-proc']
  const command = ['sh', '-c', '"$@"; exit $?', 'sh', ...process.argv, '--inside', work]
  process.exitCode =
    spawnSync('setpriv', ['--pdeathsig', 'KILL', 'unshare', ...namespaces, ...command], { stdio: 'inherit' }).status ??
    1
  rmSync(work, { recursive: true, force: true })
  execFileSync('find', [
    '/sys/fs/cgroup',
    '-ignore_readdir_race',
    '-depth',
    '-type',
    'd',
    '-path',
    `*/${cgroupOf(work)}*`,
    '-delete',
  ])
}
