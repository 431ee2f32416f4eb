// Tasks that join the namespaces of another service's task on their node, as with `network_mode: service:NAME`.
import type { ComposeOptions } from '#proto'
import { isOneOffContainer } from '../../common/api/run-stream.js'
import { type Clock, unavailable } from '../../common/index.js'
import type { ContainerService, ContainerView, CreateContainerBody } from '../../engine/index.js'

const POLL_MS = 250
/** How long a task waits for the other service's container, in ms. Its replacement may be scheduled on another node. */
const WAIT_MAX_MS = 60_000
const SERVICE_NAME_LABEL = 'com.docker.swarm.service.name'

type Containers = Pick<ContainerService, 'list' | 'wait'>

/** The names of the services whose namespaces a task joins. */
export const joinedServices = (options: ComposeOptions | null): string[] =>
  options ? [options.networkService, options.pidService, options.ipcService].filter(Boolean) : []

/** Waits until each of those services has a running container on this node, or the time is over. */
export async function waitForJoinedServices(
  {
    containers,
    clock,
    signal,
  }: { readonly containers: Containers; readonly clock: Clock; readonly signal: AbortSignal },
  options: ComposeOptions | null,
): Promise<void> {
  const deadlineMs = clock.monotonic() + WAIT_MAX_MS
  while (joinedServices(options).some((name) => !containerOf(containers, name)) && clock.monotonic() < deadlineMs)
    await clock.sleep(POLL_MS, signal)
}

/** Returns the body with the namespace modes for those containers. @throws unavailable `noSharedNamespace` */
export function withSharedNamespaces(
  containers: Containers,
  body: CreateContainerBody,
  options: ComposeOptions | null,
): CreateContainerBody {
  if (!options) return body
  const modeOf = (service: string): string => {
    const container = containerOf(containers, service)
    if (container) return `container:${container.id}`
    throw unavailable(
      'noSharedNamespace',
      `it shares a namespace of service ${service}, which does not run on its node`,
    )
  }
  const { networkService, pidService, ipcService } = options
  return {
    ...body,
    HostConfig: {
      ...body.HostConfig,
      ...(networkService && { NetworkMode: modeOf(networkService) }),
      ...(pidService && { PidMode: modeOf(pidService) }),
      ...(ipcService && { IpcMode: modeOf(ipcService) }),
    },
    ...(networkService && { NetworkingConfig: { EndpointsConfig: {} } }),
  }
}

/** Resolves when a container has stopped whose namespace this one has joined. Never resolves if it has joined none. */
export function untilNamespaceOwnerStops(
  containers: Containers,
  { hostConfig: { NetworkMode, PidMode, IpcMode } }: ContainerView,
  signal: AbortSignal,
): Promise<unknown> {
  const ids = [NetworkMode, PidMode, IpcMode].flatMap((mode) => /^container:(.+)$/.exec(mode ?? '')?.[1] ?? [])
  const untilStopped = async (id: string): Promise<unknown> =>
    containers.list().some((container) => container.id === id) && containers.wait(id, 'not-running', signal)
  return Promise.race(ids.map(untilStopped))
}

/** The newest running container of a service. */
const containerOf = (containers: Containers, service: string): ContainerView | undefined =>
  containers
    .list()
    .filter(({ config, state }) => config.Labels?.[SERVICE_NAME_LABEL] === service && state.status === 'running')
    .filter(({ config }) => !isOneOffContainer(config.Labels))
    .sort((a, b) => b.createdMs - a.createdMs)[0]
