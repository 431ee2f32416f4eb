// A host that is set up over SSH. Each step can be repeated, so a command that was interrupted is simply run again.
import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { basename, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Cli } from '../command.js'
import { sshArguments } from '../dial-ssh.js'
import { CLIENT_VERSION } from '../version.js'
import { aptInstallScript, installScript, quoted, ROOT, runScript, sshCommand } from './ssh.js'

/** `Swarm` of the daemon's /info. */
export interface SwarmInfo {
  readonly NodeID: string
  readonly NodeAddr: string
  readonly LocalNodeState: string
  readonly RemoteManagers: readonly { readonly NodeID: string; readonly Addr: string }[] | null
  /** Only on a manager with a quorum. */
  readonly Cluster?: { readonly ID: string }
}

export interface HostState {
  readonly hostname: string
  readonly isRoot: boolean
  readonly hasApt: boolean
  readonly hasSystemd: boolean
  readonly hasDocker: boolean
  /** The package that has to be installed; null if Shoal is installed. */
  readonly packageFile: string | null
  /** Those of `DEPENDENCIES` that the host lacks. */
  readonly missing: readonly string[]
  /** Null if Shoal is not installed. */
  readonly swarm: SwarmInfo | null
}

/** Debian's packages for HTTPS, backups, sized volumes and the encrypted data path, each with one of its programs. */
const DEPENDENCIES = {
  'ca-certificates': 'update-ca-certificates',
  haproxy: 'haproxy',
  restic: 'restic',
  'btrfs-progs': 'mkfs.btrfs',
  'wireguard-tools': 'wg',
}
/** By `uname -m`, as the names of packages have them. */
const ARCHITECTURES: Readonly<Record<string, { deb: string; tar: string }>> = {
  x86_64: { deb: 'amd64', tar: 'x64' },
  aarch64: { deb: 'arm64', tar: 'arm64' },
}
const PACKAGE_DIRS = ['.', 'build/package']
const PENDING_POLL_MS = 1000
const PENDING_POLLS_MAX = 20

/** Prints lines of KEY=VALUE, and changes nothing. A package whose installation was interrupted counts as missing. */
const INSPECT = `${ROOT}
$as_root true || { echo "root is required: log in as root, or allow sudo without a password" >&2; exit 1; }
has() {
  case $(dpkg-query -W -f '\${Status}' "$1" 2>/dev/null) in *half-* | *unpacked) return 1 ;; esac
  command -v "$2" >/dev/null || [ -x "/usr/sbin/$2" ] || [ -x "/sbin/$2" ]
}
echo; echo "hostname=$(uname -n)"; echo "machine=$(uname -m)"; echo "uid=$(id -u)"
! has apt apt-get || echo apt=yes
! has systemd systemctl || echo systemd=yes
! command -v docker >/dev/null || echo docker=yes
${Object.entries(DEPENDENCIES)
  .map(([name, program]) => `! has ${name} ${program} || echo ${name}=yes`)
  .join('\n')}
has shoal shoald || exit 0
swarm=$($as_root shoal info --format '{{json .Swarm}}') ||
  { echo "shoald does not answer: run systemctl start shoald there, and see journalctl -u shoald" >&2; exit 1; }
printf 'swarm=%s\\n' "$swarm"`

/** It gives way to a docker that is installed later. packaging/purge.sh recognizes it by its comment. */
const DOCKER_COMMAND = `#!/bin/sh
# Written by shoal: the docker command of another machine runs this over SSH.
[ ! -x /usr/bin/docker ] || exec /usr/bin/docker "$@"
exec shoal "$@"
`

export class RemoteHost {
  /** The address for a context; null if that cannot express the name or the options. */
  readonly url: string | null
  readonly #destination: string
  readonly #options: string[]

  constructor(
    private readonly cli: Cli,
    /** `[ssh://][USER@]HOST[:PORT]` */
    readonly name: string,
    sshOptions: readonly string[] = [],
  ) {
    const url = `ssh://${name.replace(/^ssh:\/\//, '').replace(/(?<=^|@)([\da-f]*:){2}[\da-f:.]*$/i, '[$&]')}`
    const isValid = /^ssh:\/\/[^/]+$/.test(url) && sshArguments(url) !== null
    this.url = isValid && sshOptions.length === 0 ? url : null
    this.#destination = isValid && /(:\d+)$/.test(url) ? url : name.replace(/^(?:ssh:\/\/)?(.*)\[(.*)\]$/, '$1$2')
    this.#options = [...sshOptions]
  }

  /** Accepts the key of an unknown host where ssh would ask. Stricter settings hold, and a changed key is refused. */
  acceptNewKey(): this {
    const args = ['-G', ...this.#options.flatMap((o) => ['-o', o]), '--', this.#destination]
    const { stdout } = spawnSync('ssh', args, { encoding: 'utf8' })
    if (/^stricthostkeychecking ask$/m.test(stdout ?? '')) this.#options.push('StrictHostKeyChecking=accept-new')
    return this
  }

  /** Resolves with the script's output. */
  run(script: string, inputFile?: string): Promise<string> {
    return runScript(sshCommand(this.#destination, this.#options, script), inputFile).catch((e: Error) => {
      throw new Error(withSshRemedy(e.message.replaceAll('\r', ''), this.#destination))
    })
  }

  /** @throws if the host cannot be reached, or needs a package and there is none for it */
  async inspect(givenPackage: string | undefined): Promise<HostState> {
    for (let poll = 0; ; poll++) {
      const lines = (await this.run(INSPECT)).matchAll(/^([\w-]+)=(.*)$/gm)
      const facts = new Map([...lines].map(([, key, value]) => [key!, value!]))
      const swarm = JSON.parse(facts.get('swarm') ?? 'null') as SwarmInfo | null
      // The daemon completes a join whose command was interrupted.
      if (swarm?.LocalNodeState === 'pending' && poll < PENDING_POLLS_MAX) {
        await sleep(PENDING_POLL_MS)
        continue
      }
      const hasApt = facts.has('apt')
      return {
        hostname: facts.get('hostname') ?? '',
        isRoot: facts.get('uid') === '0',
        hasApt,
        hasSystemd: facts.has('systemd'),
        hasDocker: facts.has('docker'),
        packageFile: swarm ? null : choosePackage(givenPackage, facts.get('machine') ?? '', hasApt),
        missing: Object.keys(DEPENDENCIES).filter((name) => !facts.has(name)),
        swarm,
      }
    }
  }

  async installDependencies({ missing, hasApt }: HostState, dataPath: string | undefined): Promise<void> {
    const names = missing.filter((name) => name !== 'wireguard-tools' || dataPath === 'wireguard')
    if (!hasApt) {
      // Other distributions have other programs for their CA certificates.
      const list = names.filter((name) => name !== 'ca-certificates').join(', ')
      if (list) this.cli.err(`WARNING: ${this.name} has no apt: install ${list} with its package manager\n`)
    } else if (names.length > 0) {
      this.cli.out(`${this.name}: installing ${names.join(', ')}\n`)
      await this.run(aptInstallScript(names)).catch((e: Error) => {
        throw new Error(`${e.message}\nCheck the host's apt sources, or skip these packages with --dependencies=false`)
      })
    }
  }

  async installShoal({ packageFile }: HostState): Promise<void> {
    if (packageFile === null) return
    this.cli.out(`${this.name}: installing ${packageFile}\n`)
    await this.run(installScript(packageFile), packageFile)
  }

  /** A context connects without sudo, so its user needs the group of the daemon's socket. */
  async allowSocket({ isRoot }: HostState): Promise<void> {
    if (isRoot) return
    const output = await this.run(
      `case " $(id -Gn) " in *" docker "*) ;; *) sudo -n usermod -aG docker "$(id -un)" && echo added ;; esac`,
    )
    if (/^added$/m.test(output)) this.cli.out(`${this.name}: added the user to the group docker\n`)
  }

  /** docker shares shoal's contexts, and connects by running `docker system dial-stdio` on the host. */
  async installDockerCommand({ hasDocker }: HostState): Promise<void> {
    if (hasDocker) return
    await this.run(`${ROOT}
printf %s ${quoted(DOCKER_COMMAND)} | $as_root install -D -m 755 /dev/stdin /usr/local/bin/docker`)
  }

  /** Joins a swarm, and resolves with the node's ID. */
  async join(o: { token: string; manager: string; advertiseAddr: string | undefined }): Promise<string> {
    const address = o.advertiseAddr === undefined ? '' : ` --advertise-addr ${quoted(o.advertiseAddr)}`
    const output = await this.run(`${ROOT}
$as_root shoal swarm join${address} --token ${quoted(o.token)} ${quoted(o.manager)} >&2 || exit 1
$as_root shoal info --format '{{.Swarm.NodeID}}'`)
    return output.trim().split('\n').at(-1) ?? ''
  }
}

function withSshRemedy(message: string, destination: string): string {
  if (/Host key for \S+ has changed/.test(message))
    return `the host key has changed: if you have reinstalled the host, remove the old one with "ssh-keygen -R ${/Host key for (\S+)/.exec(message)![1]}"`
  if (/Host key verification failed/.test(message))
    return `the host key is unknown or has changed: verify it with "ssh ${destination}"`
  if (/Permission denied \(/.test(message))
    return `SSH accepts none of your keys: run "ssh-copy-id ${destination}", or ssh-add if the key has a passphrase`
  if (/^ssh: (connect to host|Could not resolve)/m.test(message))
    return `${message}: check the address, and that "ssh ${destination}" works, or leave out a host that is lost`
  return message
}

/** Without a given file, only the package of this command's own version is used. */
function choosePackage(given: string | undefined, machine: string, hasApt: boolean): string {
  const arch = ARCHITECTURES[machine]
  if (given !== undefined) {
    const named = /[_-](amd64|x64|arm64)\.(?:deb|tar\.gz)$/.exec(basename(given))?.[1]
    if (arch && named && named !== arch.deb && named !== arch.tar)
      throw new Error(`package ${given} is for ${named}: specify one for ${arch.deb}`)
    if (given.endsWith('.deb') && !hasApt) throw new Error(`package ${given} needs apt: specify the .tar.gz`)
    return given
  }
  const deb = `shoal_${CLIENT_VERSION.replace('-', '~')}_${arch?.deb ?? machine}.deb`
  const names = [...(hasApt ? [deb] : []), `shoal-${CLIENT_VERSION}-linux-${arch?.tar ?? machine}.tar.gz`]
  const found = names.flatMap((name) => PACKAGE_DIRS.map((dir) => join(dir, name))).find((file) => existsSync(file))
  if (found) return found
  throw new Error(
    `Shoal is not installed: specify a package with --package FILE, or put ${names[0]} into the current directory (npm run package builds it)`,
  )
}
