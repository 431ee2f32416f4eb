// Replaces the containers and networks of `compose up` with a stack (docs/reference/project-data.md, "Takeover").

import type { ComposeContainer, ComposeHost } from '../../common/api/compose-host.js'
import type { Project } from '../../compose/index.js'
import { LABEL } from '../../compose/labels.js'
import { serviceKey } from '../../compose/translate/index.js'
import { Exit } from '../command.js'
import { removeServicesAndNetworks } from '../stack/remove.js'
import { composePath, findComposeHost, projectHosts } from './compose-host.js'
import type { DataSource, DeployContext } from './contract.js'
import { type HostCopy, matchMounts } from './takeover-mounts.js'

/** The part of a deploy that concerns what `compose up` has left on the nodes. */
export interface Takeover {
  /** The node whose containers are replaced; null if there are none. */
  readonly host: ComposeHost | null
  readonly copies: readonly HostCopy[]
  readonly lines: readonly string[]
  /** Stops the containers, and removes their networks, whose names the stack needs. */
  stop(): Promise<void>
  /** Removes the stack, and starts the containers that were running. */
  undo(): Promise<void>
  /** Removes the containers. Their volumes and directories stay. */
  finish(): Promise<void>
}

/** Plans the takeover, and changes nothing. @throws Exit if it cannot be done safely */
export async function planTakeover(
  deploy: DeployContext,
  project: Project,
  sources: readonly DataSource[],
): Promise<Takeover> {
  const { Hosts, isDeployed, MayTakeOver } = await projectHosts(deploy, project.name)
  const host = await findComposeHost(deploy, project.name)
  const affected = isDeployed ? [] : Hosts.filter((other) => other === host || other.Networks.length > 0)
  for (const other of affected) checkHost(deploy, project, { host: other, isAdmin: MayTakeOver })
  const { copies, warnings } = host ? matchMounts(project, sources, host) : { copies: [], warnings: [] }
  for (const warning of warnings) deploy.progress.warn(warning)
  const finished = host ? [host] : leftoverHosts(deploy, project, Hosts).filter(() => MayTakeOver)
  const requests = new HostRequests(deploy, project.name)
  let hasStopped = false
  return {
    host,
    copies,
    lines: host ? [planLine(host)] : [],
    async stop() {
      hasStopped = true
      for (const other of affected) await requests.stop(other)
    },
    async undo() {
      if (hasStopped && host) await requests.revert(host)
    },
    async finish() {
      for (const other of finished) await requests.remove(other)
    },
  }
}

function checkHost(
  { flags }: DeployContext,
  project: Project,
  { host, isAdmin }: { readonly host: ComposeHost; readonly isAdmin: boolean },
): void {
  const refuse = (why: string): Exit =>
    new Exit(1, `cannot take over project ${project.name} from "compose up" on ${host.Hostname}: ${why}`)
  if (!isAdmin) throw refuse('only an admin may. Ask one to run the first deploy')
  for (const { Name, OtherContainers } of host.Networks)
    if (OtherContainers[0])
      throw refuse(
        `container ${OtherContainers[0]} also uses its network. Run "shoal network disconnect ${Name} ${OtherContainers[0]}" there`,
      )
  if (host.Containers.length === 0) return
  if (flags.detach) throw refuse('the command has to start the containers again after a failure. Leave out --detach')
  if (flags.data === 'empty')
    throw refuse('a takeover keeps the data. Leave out --data empty, or run "shoal compose down --volumes" there')
  for (const { Name, Labels } of host.Containers.filter((container) => container.IsRunning)) {
    if (Labels[LABEL.isOneOff] === 'True') throw refuse(`${Name} of "compose run" is running. Wait for it, or stop it`)
    if (!Object.hasOwn(project.services, serviceKey(project, Labels[LABEL.service] ?? '')))
      throw refuse(`${Name} is running, but its service is not in this deploy. Add its --profile or -f, or stop it`)
  }
}

/** The hosts on which a killed takeover has left stopped containers without networks. Warns about any others. */
function leftoverHosts({ progress }: DeployContext, { name }: Project, hosts: readonly ComposeHost[]): ComposeHost[] {
  const withContainers = hosts.filter((host) => host.Containers.length > 0)
  const leftover = withContainers.filter((host) => host.Networks.length === 0 && running(host).length === 0)
  for (const { Hostname } of withContainers.filter((host) => !leftover.includes(host)))
    progress.warn(
      `${Hostname} also has containers of "compose up" for ${name}, and the stack does not get their directories: remove them with "shoal compose down", or run "shoal stack rm ${name}" so that the next deploy takes them over`,
    )
  return leftover
}

const running = (host: ComposeHost): ComposeContainer[] => host.Containers.filter(({ IsRunning }) => IsRunning)

const planLine = ({ Hostname, Containers }: ComposeHost): string =>
  `Takeover from "compose up" on ${Hostname}: replace ${Containers.map(({ Name }) => Name)
    .sort()
    .join(', ')}, and keep their data`

/** Groups containers so that each group depends only on earlier ones. */
export function startOrder(containers: readonly ComposeContainer[]): ComposeContainer[][] {
  if (containers.length === 0) return []
  const services = new Set(containers.map(({ Labels }) => Labels[LABEL.service]))
  const waits = ({ Labels }: ComposeContainer): boolean =>
    (Labels[LABEL.dependencies] ?? '').split(',').some((dependency) => services.has(dependency.split(':')[0]))
  const first = containers.filter((container) => !waits(container))
  return first.length === 0 ? [[...containers]] : [first, ...startOrder(containers.filter(waits))]
}

/** The requests that change a project's containers and networks on a node. */
class HostRequests {
  constructor(
    private readonly deploy: DeployContext,
    private readonly project: string,
  ) {}

  async stop(host: ComposeHost): Promise<void> {
    for (const group of startOrder(host.Containers).reverse()) {
      this.deploy.signal.throwIfAborted()
      this.#report(group, 'Stopping')
      await this.#post(host, 'stop', { Containers: group.map(({ ID }) => ID) })
      this.#report(group, 'Stopped')
    }
    await this.#post(host, 'stop', { Networks: host.Networks.map(({ Definition }) => Definition) })
  }

  async revert(host: ComposeHost): Promise<void> {
    const { context, progress } = this.deploy
    try {
      // The tasks must have ended, since they write to the same named volumes.
      await removeServicesAndNetworks(context.cli, this.project)
      await this.#post(host, 'start', { Networks: host.Networks.map(({ Definition }) => Definition) })
      for (const group of startOrder(running(host))) {
        await this.#post(host, 'start', { Containers: group.map(({ ID }) => ID) })
        this.#report(group, 'Started')
      }
    } catch (error) {
      throw new Exit(
        1,
        `failed to start the containers again: ${(error as Error).message}. Run "shoal stack rm ${this.project}", and then "shoal compose up -d" on ${host.Hostname}`,
      )
    } finally {
      progress.close()
    }
    const state =
      running(host).length > 0
        ? `run again on ${host.Hostname}`
        : `are still stopped. To start them, run "shoal compose up -d" on ${host.Hostname}`
    context.cli.err(`The takeover was undone, and the containers of ${this.project} ${state}.\n`)
  }

  async remove(host: ComposeHost): Promise<void> {
    await this.#post(host, 'remove', { Containers: host.Containers.map(({ ID }) => ID) }).then(
      () => this.#report(host.Containers, 'Removed'),
      (error: Error) =>
        this.deploy.progress.warn(
          `failed to remove the stopped containers: ${error.message}. Run "shoal compose rm" on ${host.Hostname}`,
        ),
    )
  }

  #post({ NodeID }: ComposeHost, verb: string, body: object): Promise<unknown> {
    return this.deploy.api.post(`${composePath(this.project)}/${verb}`, { query: { node: NodeID }, body })
  }

  #report(containers: readonly ComposeContainer[], state: string): void {
    this.deploy.progress.reportAll(
      containers.map(({ Name }) => `Container ${Name}`),
      state,
    )
  }
}
