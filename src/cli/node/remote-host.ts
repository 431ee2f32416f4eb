// A host that is set up over SSH. Each step can be repeated, so a command that was interrupted is simply run again.
import { createReadStream, existsSync } from 'node:fs'
import { basename, join } from 'node:path'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { HAS_WIREGUARD_COMMAND } from '../../common/rules/data-path.js'
import { Api } from '../api.js'
import { type Cli, Exit } from '../command.js'
import { dockerAcceptsSocketPath } from '../context/swarm.js'
import { dialSsh, LOGGED_IN } from '../dial-ssh.js'
import { parseSshUrl, withoutSocket } from '../ssh-address.js'
import { SshClient } from '../ssh-client.js'
import { CLIENT_VERSION } from '../version.js'
import { ConnectionLostError, type RemoteScript, startScript } from './remote-script.js'
import { aptInstallScript, installScript, lastLines, quoted, ROOT, shellCommand } from './ssh.js'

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
  /** Those of `DEPENDENCIES` that the host lacks. A kernel with WireGuard needs no wireguard-go. */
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
  'wireguard-go': 'wireguard-go',
}
/** By `uname -m`, as the names of packages have them. */
const ARCHITECTURES: Readonly<Record<string, { deb: string; tar: string }>> = {
  x86_64: { deb: 'amd64', tar: 'x64' },
  aarch64: { deb: 'arm64', tar: 'arm64' },
}
const PACKAGE_DIRS = ['.', 'build/package']
const SLOW_HOST_MS = 10_000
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
! ${HAS_WIREGUARD_COMMAND} || echo wireguard-go=yes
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

const SOCKET = '/run/shoal/shoal.sock'
/** Prints whether Shoal has its default socket, and whether that of docker belongs to another engine. */
const INSPECT_SOCKETS = `[ ! -S ${SOCKET} ] || echo default-socket
[ ! -S /run/docker.sock ] || [ /run/docker.sock -ef ${SOCKET} ] || echo other-engine`

export class RemoteHost {
  /** The address as ssh://[USER@]HOST[:PORT]; null if that cannot express the name or the options. */
  readonly url: string | null
  /** The host's daemon, reached as root. */
  readonly api: Api
  readonly #client: SshClient
  /** `LogLevel` keeps banners out of messages, and errors in them. */
  readonly #loginOptions = ['BatchMode=yes', 'LogLevel=ERROR', 'ServerAliveInterval=15']
  #hasNewGroup = false

  /** @throws Exit if the name is invalid */
  constructor(
    private readonly cli: Cli,
    /** `[ssh://][USER@]HOST[:PORT]`, or the URL in a context of `swarm create`. */
    readonly name: string,
    sshOptions: readonly string[] = [],
  ) {
    const url = `ssh://${name.replace(/^ssh:\/\//, '').replace(/(?<=^|@)([\da-f]*:){2}[\da-f:.]*$/i, '[$&]')}`
    const address = parseSshUrl(url)
    if (name.includes(',')) throw new Exit(1, `invalid host "${name}": separate hosts with spaces, not commas`)
    const isValid = address !== null && (address.socket ?? SOCKET) === SOCKET
    this.url = isValid && sshOptions.length === 0 ? withoutSocket(url) : null
    // ssh accepts more names than a URL does, such as an address with a zone.
    const host = name.replace(/^(?:ssh:\/\/)?(.*)\[(.*)\]$/, '$1$2')
    this.#client = SshClient.for(isValid ? address : { host }, sshOptions).shareConnection()
    this.api = this.#connectApi('setup')
  }

  /** Accepts the key of an unknown host where ssh would ask. Stricter settings hold, and a changed key is refused. */
  acceptNewKey(): this {
    if (this.#client.setting('stricthostkeychecking') === 'ask')
      this.#loginOptions.push('StrictHostKeyChecking=accept-new')
    return this
  }

  /** The name or address that ssh connects to. For an alias, that is its `HostName`. */
  loginHost(): string {
    return this.#client.setting('hostname') ?? this.#client.address.host
  }

  /** Starts a script. Several may run at once. */
  start(script: string): RemoteScript {
    return startScript(this.#client, this.#loginOptions, script)
  }

  /** Runs a script, and resolves with its output. */
  async run(script: string, inputFile?: string): Promise<string> {
    const { stdin, stdout, done } = this.start(script)
    const input = inputFile === undefined ? null : createReadStream(inputFile)
    try {
      await new Promise<void>((resolve, reject) => {
        if (input) input.on('error', reject).pipe(stdin)
        else stdin.end()
        done.then(resolve, reject)
      })
      return await text(stdout)
    } finally {
      input?.unpipe().destroy()
      stdin.end()
    }
  }

  /** @throws if the host cannot be reached, or needs a package and there is none for it */
  async inspect(givenPackage: string | undefined): Promise<HostState> {
    for (let poll = 0; ; poll++) {
      const lines = (await this.#runInspection()).matchAll(/^([\w-]+)=(.*)$/gm)
      const facts = new Map([...lines].map(([, key, value]) => [key!, value!]))
      if (facts.size === 0)
        throw new Error('the SSH key is restricted to a forced command: use a key that may run any command')
      const swarm = JSON.parse(facts.get('swarm') ?? 'null') as SwarmInfo | null
      // The daemon completes a join whose command was interrupted.
      if (swarm?.LocalNodeState === 'pending' && poll < PENDING_POLLS_MAX) {
        await sleep(PENDING_POLL_MS)
        continue
      }
      const hasApt = facts.has('apt')
      const machine = facts.get('machine') ?? ''
      if (!swarm && givenPackage !== undefined) await this.#checkPackage(givenPackage, machine, hasApt)
      return {
        hostname: facts.get('hostname') ?? '',
        isRoot: facts.get('uid') === '0',
        hasApt,
        hasSystemd: facts.has('systemd'),
        hasDocker: facts.has('docker'),
        packageFile: swarm ? null : (givenPackage ?? findPackage(machine, hasApt)),
        missing: Object.keys(DEPENDENCIES).filter((name) => !facts.has(name)),
        swarm,
      }
    }
  }

  /** Runs `INSPECT`, and names the host if that takes long. sudo looks up the host's own name each time. */
  #runInspection(): Promise<string> {
    const notice = `${this.name}: waiting for the host to answer. If sudo is slow there, add the host's name to its /etc/hosts\n`
    const timer = setTimeout(() => this.cli.out(notice), SLOW_HOST_MS)
    return this.run(INSPECT).finally(() => clearTimeout(timer))
  }

  /** Checks that a package fits the host. The file may have been renamed, so the host reads its first bytes. */
  async #checkPackage(file: string, machine: string, hasApt: boolean): Promise<void> {
    const isDeb = file.endsWith('.deb')
    if (isDeb && !hasApt) throw new Error(`package ${file} needs apt: specify the .tar.gz`)
    const content = await this.run(`${isDeb ? 'dpkg-deb --field - Architecture' : 'tar -tzf -'} | head -n 1`, file)
    const pattern = /(?:^|[_-])(amd64|x64|arm64)\b/
    const actual = (pattern.exec(content) ?? pattern.exec(basename(file)))?.[1]
    const arch = ARCHITECTURES[machine]
    if (!arch || !actual || actual === arch.deb || actual === arch.tar) return
    throw new Error(
      `package ${file} is for ${actual}: specify one for ${arch.deb}, such as ${packageNames(machine, isDeb)[0]} (${buildHint(machine)})`,
    )
  }

  async installDependencies({ missing, hasApt }: HostState, dataPath: string | undefined): Promise<void> {
    const names = missing.filter((name) => name !== 'wireguard-go' || dataPath === 'wireguard')
    if (!hasApt) {
      // Other distributions have other programs for their CA certificates.
      const list = names.filter((name) => name !== 'ca-certificates').join(', ')
      if (list) this.cli.err(`WARNING: ${this.name} has no apt: install ${list} with its package manager\n`)
    } else if (names.length > 0) {
      this.cli.out(`${this.name}: installing ${names.join(', ')}\n`)
      await this.run(aptInstallScript(names)).catch((e: Error) => {
        if (e instanceof ConnectionLostError) throw e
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
    this.#hasNewGroup = /^added$/m.test(output)
    if (this.#hasNewGroup) this.cli.out(`${this.name}: added the user to the group docker\n`)
  }

  /** docker shares shoal's contexts, and connects by running `docker system dial-stdio` on the host. */
  async installDockerCommand({ hasDocker }: HostState): Promise<void> {
    if (hasDocker) return
    await this.run(`${ROOT}
printf %s ${quoted(DOCKER_COMMAND)} | $as_root install -D -m 755 /dev/stdin /usr/local/bin/docker`)
  }

  /**
   * Returns the host's URL for a context, and warns if docker cannot use it. Call it as the host's last step, since a later
   * one may need a new login.
   */
  async prepareContext(): Promise<string> {
    const script = this.start(INSPECT_SOCKETS)
    script.stdin.end()
    const [facts] = await Promise.all([text(script.stdout), script.done])
    // The sessions of a control master keep the groups that the user had at its login.
    if (this.#hasNewGroup) this.#client.stopUserMaster()
    if (script.loginOutput() !== '')
      this.cli.err(
        `WARNING: ${this.name}: docker cannot connect, since a login script such as ~/.bashrc prints ${JSON.stringify(lastLines(script.loginOutput()))}: print that only in interactive shells\n`,
      )
    // Without the path, the host's docker connects to dockerd, also if that is installed later.
    if (facts.includes('default-socket') && dockerAcceptsSocketPath()) return `${this.url}${SOCKET}`
    if (facts.includes('other-engine'))
      this.cli.err(
        `WARNING: ${this.name}: docker will reach the other engine of this host: use shoal, or run this command again with docker 24 or newer here and Shoal at ${SOCKET}\n`,
      )
    return this.url!
  }

  /** Joins a swarm, and resolves with the node's ID. It uses the API, since sudo would log a token in a command line. */
  async join(o: { token: string; manager: string; advertiseAddr: string | undefined }): Promise<string> {
    const api = this.#connectApi('swarm join')
    await api.post('/swarm/join', {
      body: {
        ListenAddr: '0.0.0.0:2377',
        AdvertiseAddr: o.advertiseAddr ?? '',
        RemoteAddrs: [o.manager],
        JoinToken: o.token,
        Availability: 'active',
      },
    })
    return (await api.get<{ Swarm: SwarmInfo }>('/info')).Swarm.NodeID
  }

  /** Returns a client that reaches the daemon as root. @param purpose identifies its sessions in process lists and logs */
  #connectApi(purpose: string): Api {
    const command = shellCommand(`# shoal ${purpose}
${ROOT}
echo ${LOGGED_IN} >&2
exec $as_root shoal system dial-stdio`)
    const host = this.url ?? this.name
    return new Api({ host, tls: null, dial: () => dialSsh(this.#client, this.#loginOptions, command) })
  }
}

/** The file names of this version's packages for a host, the preferred one first. */
function packageNames(machine: string, hasApt: boolean): string[] {
  const arch = ARCHITECTURES[machine]
  const deb = `shoal_${CLIENT_VERSION.replace('-', '~')}_${arch?.deb ?? machine}.deb`
  return [...(hasApt ? [deb] : []), `shoal-${CLIENT_VERSION}-linux-${arch?.tar ?? machine}.tar.gz`]
}

const buildHint = (machine: string): string =>
  `npm run package -- --arch ${ARCHITECTURES[machine]?.deb ?? machine} builds it`

/** Finds the package of this command's own version. */
function findPackage(machine: string, hasApt: boolean): string {
  const names = packageNames(machine, hasApt)
  const found = names.flatMap((name) => PACKAGE_DIRS.map((dir) => join(dir, name))).find((file) => existsSync(file))
  if (found) return found
  throw new Error(
    `Shoal is not installed: specify a package with --package FILE, or put ${names[0]} into the current directory (${buildHint(machine)})`,
  )
}
