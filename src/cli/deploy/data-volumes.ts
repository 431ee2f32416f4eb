// The requests that create a project's volumes before its services, and ask about their contents.

import { randomBytes } from 'node:crypto'
import { setTimeout } from 'node:timers/promises'
import { isOwnLabel, isVirtualHost, WITH_STACK_LABEL } from '../../common/rules/stack-affinity-label.js'
import type { SourceContents, SourceStatus } from '../../common/rules/volume-source.js'
import type { Project, Service } from '../../compose/index.js'
import { type FindFile, STACK, serviceSpec } from '../../compose/stack/index.js'
import { Exit } from '../command.js'
import type { DeployContext } from './contract.js'

/** How long a node may take to create a volume, and how often that is checked. */
const CREATE_TIMEOUT_MS = 120_000
const POLL_INTERVAL_MS = 100

export const newVersionId = (): string => randomBytes(8).toString('hex')

export const sourcePath = (volume: string): string => `/shoal/volumes/${encodeURIComponent(volume)}/source`

export const sourceStatus = (
  { api }: Pick<DeployContext, 'api'>,
  volume: string,
  files = false,
): Promise<SourceStatus> => api.get<SourceStatus>(sourcePath(volume), { files })

/** Has the leader give the project's groups a home. `nodeId` is "" if the leader chooses it. */
export async function createVolumes({ api }: DeployContext, project: Project, nodeId: string): Promise<void> {
  const Services = Object.keys(project.services).map((name) => placementSpec(project, name))
  await api.post(`/shoal/stacks/${encodeURIComponent(project.name)}/volumes`, { body: { Services, NodeID: nodeId } })
}

/** The parts of a service that decide about the home. Its networks, secrets and configs may not exist yet. */
function placementSpec(project: Project, name: string): object {
  const noFile: FindFile = (_, key) => ({ id: key, name: key })
  const { Name, Mode, EndpointSpec, TaskTemplate } = serviceSpec(project, name, noFile)
  const { Image, Mounts, HostConfig } = TaskTemplate.ContainerSpec as Record<string, unknown>
  const { Resources, Placement } = TaskTemplate as Record<string, unknown>
  const affinity = affinityFields(project, project.services[name]!)
  return {
    Name,
    Labels: { ...affinity.serviceLabels, [STACK.namespace]: project.name },
    Mode,
    EndpointSpec,
    TaskTemplate: {
      ContainerSpec: { Image, Mounts, HostConfig, Labels: affinity.labels, Env: affinity.env },
      Resources,
      Placement,
      Networks: affinity.networks,
    },
  }
}

/** What puts a service into an affinity set, whose node a new home should be. Only its external networks exist already. */
function affinityFields({ networks }: Project, service: Service) {
  const pick = (labels: Service['labels'], test: (key: string) => boolean): Record<string, string> =>
    Object.fromEntries(Object.entries(labels ?? {}).filter(([key]) => test(key)))
  return {
    serviceLabels: pick(service.deploy?.labels, (key) => key === WITH_STACK_LABEL),
    labels: pick(service.labels, isOwnLabel),
    env: Object.keys(service.environment ?? {})
      .map((key) => `${key}=`)
      .filter(isVirtualHost),
    networks: Object.keys(service.networks ?? {}).flatMap((key) =>
      networks[key]?.external ? { Target: networks[key].name } : [],
    ),
  }
}

/** Waits until the home has created the volume. */
export async function waitForVolume(
  deploy: DeployContext,
  volume: string,
): Promise<SourceStatus & { readonly Contents: SourceContents }> {
  const deadlineMs = performance.now() + CREATE_TIMEOUT_MS
  while (performance.now() < deadlineMs) {
    const { Contents, ...status } = await sourceStatus(deploy, volume)
    if (Contents) return { ...status, Contents }
    await setTimeout(POLL_INTERVAL_MS, undefined, { signal: deploy.signal })
  }
  throw new Exit(1, `no node has created volume ${volume}: see \`shoal status\`, and run the command again`)
}
