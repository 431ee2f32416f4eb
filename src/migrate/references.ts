import type { ContainerSource } from './contract.js'

/** The names or ids of containers that a container refers to. */
export function referencedContainers(c: ContainerSource): string[] {
  const { NetworkMode = '', PidMode = '', IpcMode = '', Links } = c.hostConfig
  const joined = [NetworkMode, PidMode, IpcMode].flatMap((mode) => /^container:(.+)$/.exec(mode)?.[1] ?? [])
  return [...joined, ...(Links ?? []).map((l) => l.split(':')[0]!.replace(/^\//, ''))]
}

/** Whether the reference is this container's name or id. */
export const matchesReference = (c: ContainerSource, reference: string): boolean =>
  c.name === reference || c.id === reference
