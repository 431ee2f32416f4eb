// Decides how many containers may write to a volume (docs/reference/volumes.md, "Writers").
import { conflict, type ShoalError } from '../errors.js'
import type { OptionalLabels } from './labels.js'

export const WRITERS_LABEL = 'shoal.writers'
/** The code of a start that is refused until the container in the field `containerId` has stopped. */
export const VOLUME_HAS_WRITER = 'volumeHasWriter'

export type Writers = 'one' | 'shared'

/** The value in the first of these labels that has a valid one. Any other value may be the user's own. */
export function writersOf(...sources: readonly OptionalLabels[]): Writers | null {
  for (const labels of sources) {
    const value = labels?.[WRITERS_LABEL]?.trim().toLowerCase()
    if (value === 'one' || value === 'shared') return value
  }
  return null
}

/** A container that mounts the volume. */
export interface MountingContainer {
  /** The volume labels in its mount. */
  readonly labels: OptionalLabels
  /** The container's service, or null for a standalone container. */
  readonly serviceId: string | null
  /** Whether it runs, or is starting. */
  readonly isActive: boolean
}

/**
 * Returns the rule for writers that a node enforces for a volume. A volume's own labels never change, so those in the
 * mounts of services take precedence. A standalone container can ask for `one`, but cannot lift it. `containers` has
 * the oldest first. `volumeLabels` are the managers' labels for the volume, and then those that it was created with.
 */
export function writersOnNode(
  containers: readonly MountingContainer[],
  ...volumeLabels: OptionalLabels[]
): Writers | null {
  const newestOfServices = new Map(containers.flatMap((c) => (c.serviceId === null ? [] : [[c.serviceId, c] as const])))
  const ofServices = [...newestOfServices.values()].map((c) => c.labels)
  const ofActive = containers.filter((c) => c.isActive).map((c) => c.labels)
  if ([...ofServices, ...ofActive].some((labels) => writersOf(labels) === 'one')) return 'one'
  return writersOf(...ofServices, ...volumeLabels)
}

export const secondWriterError = (volume: string, writer: { readonly id: string; readonly name: string }): ShoalError =>
  conflict(
    VOLUME_HAS_WRITER,
    `volume ${volume} is in use by container ${writer.name}, and has the label ${WRITERS_LABEL}=one: stop that container or its service, or mount the volume read-only`,
    { containerId: writer.id },
  )
