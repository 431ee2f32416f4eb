import { execFileSync } from 'node:child_process'
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { netnsPath } from '../../src/lab/kernel.js'
import { start } from '../support/run.js'
import { LAPTOP_NETNS, SERVICES } from './cloud-network.js'

const UID = 1500
const COMMAND_TIMEOUT_MS = 3_600_000

/** An ordinary user in the laptop's network namespace, who sees none of this machine's sockets in /run. */
export class Laptop {
  readonly home: string

  constructor(readonly dir: string) {
    this.home = join(dir, 'home')
  }

  /** Creates an empty home directory with an SSH key. */
  async createUser(): Promise<void> {
    rmSync(this.home, { recursive: true, force: true })
    mkdirSync(this.home)
    execFileSync('chown', [`${UID}:${UID}`, this.home])
    writeFileSync(join(this.dir, 'passwd'), `user:x:${UID}:${UID}::${this.home}:/bin/sh\n`)
    writeFileSync(join(this.dir, 'resolv.conf'), `nameserver ${SERVICES}\n`)
    await this.run(`mkdir -m 700 .ssh && ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519`)
  }

  publicKey(): string {
    return readFileSync(join(this.home, '.ssh/id_ed25519.pub'), 'utf8').trim()
  }

  /** Runs a command in the home directory. Returns its standard output and error, and prints them unless `isQuiet`. @throws if it fails */
  async run(command: string, { isQuiet = false } = {}): Promise<string> {
    console.log(`$ ${command}`)
    const login = `mount --bind ../passwd /etc/passwd
      mount --bind ../resolv.conf /etc/resolv.conf
      mount -t tmpfs run /run
      exec setpriv --reuid ${UID} --regid ${UID} --clear-groups bash --norc -ec "$0" 2>&1`
    const args = [`--net=${netnsPath(LAPTOP_NETNS)}`, 'unshare', '--mount', 'sh', '-ec', login, command]
    const env = {
      HOME: this.home,
      PATH: `${this.home}/.local/bin:${dirname(process.execPath)}:/usr/local/bin:/usr/bin:/bin`,
      npm_config_offline: 'true',
      npm_config_update_notifier: 'false',
    }
    const { running, done } = start('nsenter', args, { cwd: this.home, env, timeout: COMMAND_TIMEOUT_MS })
    if (!isQuiet) running.stdout!.pipe(process.stdout)
    const { status, stdout, stderr } = await done
    if (status !== 0) throw new Error(`${command}: exit status ${status} ${stderr}`)
    return stdout.trim()
  }
}
