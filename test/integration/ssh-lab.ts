// A real sshd on hosts of a lab, and a laptop on the lab's switch that has a key for them.
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { createCgroup } from '../../src/lab/host-cgroup.js'
import { netnsPath } from '../../src/lab/kernel.js'
import { hostDir } from '../../src/lab/plan.js'
import { spawnBackground } from '../../src/lab/processes.js'
import { SHOAL } from '../lab/support.js'
import { type Result, type Running, run, start } from '../support/run.js'
import { requireProgram } from '../support/skip.js'
import { until } from '../support/until.js'
import type { Lab, LabHost } from './support.js'

export interface SshdOptions {
  /** Whether shoal and shoald are on the PATH; true by default. The daemon runs in any case. */
  readonly isInstalled?: boolean
  readonly port?: number
  readonly maxSessions?: number
  /** Gives the host a docker command, and the daemon of this other host in the place of dockerd. */
  readonly otherEngine?: LabHost
}

/** The command that puts Shoal's programs on the PATH of a host. */
export const INSTALL_SHOAL = 'ln -sf /run/program/bin/shoal /run/program/bin/shoald /usr/local/bin/'

function writeProgram(path: string, script: string): void {
  mkdirSync(dirname(path), { recursive: true })
  writeFileSync(path, `#!/bin/sh\n${script}\n`, { mode: 0o755 })
}

/** The laptop. Its files and the servers are removed with the lab. */
export class SshLab {
  /** The laptop's home and working directory. */
  readonly dir: string
  /** The laptop's environment. Its ssh reads the configuration in `dir`, and connects only within the lab. */
  readonly env: NodeJS.ProcessEnv

  constructor(private readonly lab: Lab) {
    for (const name of ['sshd', 'sudo']) requireProgram(name)
    const dir = join(lab.plan.dir, 'laptop')
    this.dir = dir
    this.env = { HOME: dir, PATH: `${dir}/bin:${dirname(SHOAL)}:${process.env.PATH}` }
    const ssh = `${requireProgram('ssh')} -F ${dir}/ssh_config`
    writeProgram(
      join(dir, 'bin/ssh'),
      `printf '%s\\n' "$*" >>${dir}/ssh.log\nexec nsenter --net=${netnsPath(lab.plan.switchNetns)} ${ssh} "$@"`,
    )
    for (const name of ['key', 'host-key'])
      execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', join(dir, name)])
    this.configure('')
  }

  /** Replaces the user's part of ssh_config. */
  configure(text: string): void {
    // The default key exchange takes ten times as much CPU time.
    const defaults = `IdentityFile ${this.dir}/key\nUserKnownHostsFile ${this.dir}/known_hosts\nKexAlgorithms curve25519-sha256`
    writeFileSync(join(this.dir, 'ssh_config'), `${text}\nHost *\n${defaults}\n`)
  }

  /** Starts sshd on a host, for root and for admin, who has sudo without a password. */
  async startSshd(
    host: LabHost,
    { isInstalled = true, port = 22, maxSessions = 10, otherEngine }: SshdOptions = {},
  ): Promise<SshHost> {
    const localDir = join(hostDir(host), 'usr-local')
    const log = join(hostDir(host), `sshd-${port}.log`)
    // The rest of /usr is the machine's.
    for (const name of ['apt-get', 'systemctl'])
      writeProgram(join(localDir, 'bin', name), `echo "${name} is not available on a lab host" >&2; exit 1`)
    writeFileSync(log, '')
    const pid = spawnBackground({
      cgroups: createCgroup(`${host.cgroup}/sshd`),
      steps: ['netns', netnsPath(host.netns), 'hostname', host.name],
      command: ['unshare', '--mount', 'sh', resolve('test/integration/ssh-host.sh')],
      log,
      env: {
        PATH: '/usr/sbin:/usr/bin:/sbin:/bin',
        SSHD: requireProgram('sshd'),
        DOCKER: requireProgram('docker'),
        NODE: process.execPath,
        PROGRAM_DIR: resolve(SHOAL, '../..'),
        LOCAL_DIR: localDir,
        SOCKET_DIR: hostDir(host),
        OTHER_SOCKET: otherEngine?.socket ?? '',
        PUBLIC_KEY: join(this.dir, 'key.pub'),
        HOST_KEY: join(this.dir, 'host-key'),
        PORT: String(port),
        MAX_SESSIONS: String(maxSessions),
        LOG: log,
      },
    })
    await until(`sshd listens on ${host.name}`, () => {
      const text = readFileSync(log, 'utf8')
      if (!existsSync(`/proc/${pid}`)) throw new Error(`sshd has exited on ${host.name}: ${text}`)
      return text.includes('Server listening')
    })
    const server = new SshHost(host, pid, { localDir, log })
    if (isInstalled) await server.exec(INSTALL_SHOAL)
    return server
  }

  /** Starts a program on the laptop, in a process group of its own, as a shell does. */
  start(program: string, ...args: string[]): Running {
    const options = { cwd: this.dir, env: this.env, detached: true, timeout: 300_000 }
    return start('nsenter', [`--net=${netnsPath(this.lab.plan.switchNetns)}`, program, ...args], options)
  }

  run(program: string, ...args: string[]): Promise<Result> {
    return this.start(program, ...args).done
  }

  shoal(...args: string[]): Promise<Result> {
    return this.run(SHOAL, ...args)
  }

  /** The arguments of every ssh that has run, a line each. */
  commandLines(): string {
    return readFileSync(join(this.dir, 'ssh.log'), 'utf8')
  }
}

/** A host with sshd. Home directories are /run/USER, authorized keys /run/keys-USER, and sudo logs to /run/sudo.log. */
export class SshHost {
  constructor(
    readonly host: LabHost,
    private readonly pid: number,
    private readonly paths: { readonly localDir: string; readonly log: string },
  ) {}

  /** Writes a shell script to /usr/local/bin. */
  program(name: string, script: string): void {
    writeProgram(join(this.paths.localDir, 'bin', name), script)
  }

  /** Runs a script as root without a login, and returns its output. */
  async exec(script: string): Promise<string> {
    const args = ['--target', String(this.pid), '--mount', '--net', '--uts', 'sh', '-ec', script]
    const env = { PATH: '/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin' }
    const { status, stdout, stderr } = await run('nsenter', args, { env })
    if (status !== 0) throw new Error(`${script}: status ${status}: ${stderr}`)
    return stdout.trim()
  }

  /** The number of logins so far. */
  logins(): number {
    return readFileSync(this.paths.log, 'utf8').match(/^Accepted /gm)?.length ?? 0
  }

  /** Ends all connections. */
  disconnect(): void {
    for (const pid of execFileSync('pgrep', ['-P', String(this.pid)], { encoding: 'utf8' }).match(/\d+/g) ?? [])
      process.kill(-Number(pid), 'SIGKILL')
  }
}
