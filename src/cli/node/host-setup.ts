// The steps that `swarm create` and `backup rebuild` share: they install Shoal on hosts over SSH, and save a context.
import type { DataPathName } from '../../common/rules/data-path.js'
import { type Cli, type Command, Exit } from '../command.js'
import { checkName, useContext } from '../context/index.js'
import { hasContext, readContext } from '../context/store.js'
import { swarmContext } from '../context/swarm.js'
import { withoutSocket } from '../ssh-address.js'
import { UNCHANGED } from './preflight-check.js'
import { type HostState, RemoteHost } from './remote-host.js'
import { checkPackage } from './ssh.js'

export interface SetupFlags {
  /** The name of the context. */
  readonly name: string
  readonly package?: string
  readonly dependencies?: boolean
  readonly use?: boolean
}

export interface Host {
  readonly remote: RemoteHost
  readonly url: string
  readonly state: HostState
}

export const RESUME = 'Correct this, and run the command again to continue.'

/**
 * Checks the flags of a command that sets up hosts. @throws Exit if a flag is invalid, or if a global flag selects a
 * daemon
 */
export function checkSetupFlags(parent: Command, f: SetupFlags): void {
  for (const flag of ['host', 'context'])
    if (parent.parent?.opts()[flag])
      throw new Exit(1, `--${flag} does not apply: give the hosts as arguments, and name the context with --name`)
  checkName(f.name)
  if (f.package !== undefined) checkPackage(f.package)
}

/** Logs in to the hosts and reads their state. It changes nothing. */
export function inspectHosts(cli: Cli, names: readonly string[], f: SetupFlags): Promise<Host[]> {
  const hosts = names.map((name) => {
    const remote = new RemoteHost(cli, name)
    if (remote.url === null) throw new Exit(1, `invalid host "${name}": use USER@HOST or USER@HOST:PORT`)
    return { remote, url: remote.url }
  })
  return onEach(hosts, UNCHANGED, async (h) => ({ ...h, state: await h.remote.acceptNewKey().inspect(f.package) }))
}

/** Runs a step on all hosts at once. @throws Exit with each host's error, and `outcome` */
export async function onEach<H extends Pick<Host, 'remote'>, T>(
  hosts: readonly H[],
  outcome: string,
  step: (host: H) => Promise<T>,
): Promise<T[]> {
  const steps = hosts.map(step)
  const failures = (await Promise.allSettled(steps)).flatMap((result, i) =>
    result.status === 'rejected' ? `${hosts[i]!.remote.name}: ${(result.reason as Error).message}` : [],
  )
  if (failures.length > 0) throw new Exit(1, [...failures, outcome].join('\n'))
  return Promise.all(steps)
}

/** Checks that a host on which Shoal has to be installed has systemd to start its daemon. */
export function requireSystemd({ swarm, hasSystemd }: HostState): void {
  if (!swarm && !hasSystemd) throw new Error('has no systemd: install Shoal there, and start shoald yourself')
}

/** Installs what each host lacks of Shoal and of the programs that a swarm with this data path needs. */
export async function installOnHosts(hosts: readonly Host[], f: SetupFlags, dataPath: DataPathName): Promise<void> {
  await onEach(hosts, RESUME, async ({ remote, state }) => {
    if (f.dependencies !== false) await remote.installDependencies(state, dataPath)
    await remote.installShoal(state)
    await remote.allowSocket(state)
    if (f.dependencies !== false) await remote.installDockerCommand(state)
  })
}

/**
 * Returns a host that would be lost from the context if that were saved for this swarm; undefined if it may be saved.
 * Another swarm's context is replaced only if it names none but these hosts, as after reinstalling them.
 */
export function otherHostOfContext(
  name: string,
  swarmId: string | undefined,
  hosts: readonly Host[],
): string | undefined {
  if (!hasContext(name) || swarmContext(name, swarmId)) return undefined
  const { Endpoints, Metadata } = readContext(name)
  const urls = [Endpoints.docker?.Host ?? '', ...(Metadata?.ShoalManagers ?? [])]
  return urls.find((url) => !hosts.some((h) => h.url === withoutSocket(url)))
}

/** Makes the swarm's context the current one of `shoal`, unless `--use` is false. */
export function switchContext(cli: Cli, { name, use }: SetupFlags): void {
  if (use === false) {
    cli.err(`Saved the context "${name}". To use it, run: shoal context use ${name}\n`)
    return
  }
  useContext(cli, name)
  const { DOCKER_CONTEXT } = process.env
  if (DOCKER_CONTEXT && DOCKER_CONTEXT !== name)
    cli.err(`DOCKER_CONTEXT selects "${DOCKER_CONTEXT}" in this shell. To use the swarm here, unset it\n`)
}
