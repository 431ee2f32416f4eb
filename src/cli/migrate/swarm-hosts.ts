// Connects `migrate swarm` with this host, and by ssh with the other nodes.
import { spawn } from 'node:child_process'
import { realpathSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { systemClock as clock } from '../../common/clock.js'
import { newObjectId } from '../../common/ids.js'
import type { Api, swarm } from '../../migrate/index.js'
import { type Cli, Exit, pairs } from '../command.js'
import { DEFAULT_HOST } from '../host.js'
import { type CommandLine, installScript, quoted, ROOT, runScript, sshCommand } from '../node/ssh.js'
import { readKey } from '../stdin.js'

export interface HostFlags {
  readonly package?: string
  readonly sshHost?: string[]
  readonly sshOption?: string[]
  readonly sshUser?: string
}

type Library = typeof swarm

const AGENT = `PATH=$PATH:/usr/local/bin:/usr/sbin:/sbin; exec shoal -H ${DEFAULT_HOST} migrate swarm agent`

const load = async (): Promise<Library> => (await import('../../migrate/index.js')).swarm

/** Runs a subcommand, and then ends the sessions with the hosts. */
export async function withHosts(
  cli: Cli,
  f: HostFlags,
  run: (library: Library, modules: swarm.MigrationModules) => Promise<void>,
): Promise<void> {
  const library = await load()
  const own = await openLocalSession(cli, library)
  const sessions = [own]
  const sshHosts = new Map(Object.entries(pairs(f.sshHost)))
  const unusedHosts = new Set(sshHosts.keys())
  const local: swarm.Host = {
    ...own.operations,
    facts: async (volumes) => library.parseFacts(await runScript(['sh', '-c', library.factsScript(volumes)])),
    install: () => Promise.reject(new Error('the shoal command is not on the PATH: install the package on this host')),
  }
  const remote = ({ id, hostname, address }: swarm.NodeAddress): swarm.Host => {
    const named = sshHosts.get(hostname) ?? sshHosts.get(id) ?? address
    const destination = f.sshUser && !named.includes('@') ? `${f.sshUser}@${named}` : named
    const ssh = (script: string): CommandLine => sshCommand(destination, f.sshOption ?? [], script)
    const asRoot = (script: string): CommandLine => ssh(`${ROOT}\nexec $as_root sh -c ${quoted(script)}`)
    const [program, ...args] = asRoot(AGENT)
    const session = library.remoteSession(() => spawn(program, args))
    sessions.push(session)
    return {
      ...session.operations,
      facts: async (volumes) => library.parseFacts(await runScript(asRoot(library.factsScript(volumes)))),
      install: async () => void (await runScript(ssh(installScript(f.package!)), f.package)),
    }
  }
  const hosts = new Map<string, swarm.Host>()
  let unlockKey: Promise<string> | undefined
  try {
    await run(library, {
      clock,
      local,
      host(node) {
        for (const name of [node.hostname, node.id]) unusedHosts.delete(name)
        return hosts.getOrInsertComputed(node.id, () => (node.isLocal ? local : remote(node)))
      },
      progress: library.progressFile(join(library.STATE_DIRECTORY, 'progress.json')),
      readSecrets: (dockerRoot, key) => library.readSecrets(join(dockerRoot, 'swarm'), key, clock),
      async checkUnlockKey(dockerRoot, key) {
        await library.readKeys(join(dockerRoot, 'swarm'), key).catch((caught: Error & { code?: string }) => {
          if (caught.code !== 'fipsMode') throw caught
        })
      },
      unlockKey() {
        if (!unlockKey && process.stdin.isTTY) cli.err("Enter Docker's unlock key: ")
        unlockKey ??= readKey()
        return unlockKey
      },
      newId: () => newObjectId().slice(0, 12),
      log: (line) => cli.out(`${line}\n`),
      warn: (line) => cli.err(`WARNING: ${line}\n`),
    })
  } finally {
    if (hosts.size > 0)
      for (const name of unusedHosts) cli.err(`WARNING: --ssh-host: no reachable node is named ${name}\n`)
    await Promise.allSettled(sessions.map((session) => session.close()))
  }
}

export async function runAgent(cli: Cli, printsProtocol: boolean): Promise<void> {
  const library = await load()
  if (printsProtocol) return cli.out(`${library.AGENT_PROTOCOL}\n`)
  await library.serveAgent(await openLocalSession(cli, library), process.stdin, process.stdout)
  // An operation that still runs would hold the lock against the command that repeats it.
  process.exit(0)
}

async function openLocalSession(cli: Cli, library: Library): Promise<swarm.HostSession> {
  if (process.getuid?.() !== 0)
    throw new Exit(1, "shoal migrate swarm needs root to read dockerd's data root: run it with sudo")
  const api = await cli.api()
  if (api.host.replace('/var/run/', '/run/') !== DEFAULT_HOST.replace('/var/run/', '/run/'))
    throw new Exit(
      1,
      `shoal migrate swarm uses the default sockets of this host, not ${api.host}: run it on a Docker manager, without --host, DOCKER_HOST or a context`,
    )
  await library.lockHost(clock)
  // The command starts from build/src/cli.
  const layerTool = join(dirname(realpathSync(process.argv[1]!)), '../../native/shoal-layer')
  return library.localSession({ clock, api: api as Api, layerTool })
}
