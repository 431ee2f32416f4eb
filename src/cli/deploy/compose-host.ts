// Finds the node on which `compose up` has started a project.

import type { ComposeHost, ComposeHosts } from '../../common/api/compose-host.js'
import { isUnknownRoute } from '../../common/api/engine-client.js'
import type { ServiceJson } from '../../common/api/service.js'
import { Exit } from '../command.js'
import { stackFilter } from '../stack/queries.js'
import type { DeployContext } from './contract.js'

/** What the nodes have of a project, and whether it runs as a stack already. */
export type ProjectHosts = ComposeHosts & { readonly isDeployed: boolean }

/** The steps of one deploy must agree on the host. */
const cache = new WeakMap<DeployContext, Promise<ProjectHosts>>()

export const composePath = (project: string): string => `/shoal/stacks/${encodeURIComponent(project)}/compose`

/** Asks all nodes, once for each deploy. */
export function projectHosts(deploy: DeployContext, project: string): Promise<ProjectHosts> {
  if (!cache.has(deploy)) cache.set(deploy, fetchHosts(deploy, project))
  return cache.get(deploy)!
}

async function fetchHosts({ api }: DeployContext, project: string): Promise<ProjectHosts> {
  const [hosts, services] = await Promise.all([
    api.get<ComposeHosts>(composePath(project)).catch((error: unknown) => {
      if (!isUnknownRoute(error)) throw error
      return { Hosts: [], Unreachable: [api.host], MayTakeOver: false }
    }),
    api.get<ServiceJson[]>('/services', { filters: stackFilter(project) }),
  ])
  return { ...hosts, isDeployed: services.length > 0 }
}

/** Returns the node whose containers this deploy takes over, or null. @throws Exit if several nodes have some */
export async function findComposeHost(deploy: DeployContext, project: string): Promise<ComposeHost | null> {
  const { Hosts, isDeployed } = await projectHosts(deploy, project)
  const found = isDeployed ? [] : Hosts.filter((host) => host.Containers.length > 0)
  if (found.length <= 1) return found[0] ?? null
  const names = found.map((host) => host.Hostname).sort()
  throw new Exit(
    1,
    `project ${project} has containers on ${names.join(' and ')}: run "shoal compose -p ${project} down" on each host whose data you do not want`,
  )
}
