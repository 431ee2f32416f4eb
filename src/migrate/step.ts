import type { ContainerSource, Digest, ImageSource, Kind, NetworkSource, VolumeSource } from './contract.js'

/** What Shoal has so far. */
export interface ShoalState {
  readonly images: ReadonlyMap<Digest, { readonly names: readonly string[] }>
  /** The layers' chain ids. */
  readonly layers: ReadonlySet<Digest>
  /** `engine` is the one that the volume was migrated from; null if it was created here. */
  readonly volumes: ReadonlyMap<
    string,
    { readonly driver: string; readonly engine: string | null; readonly options?: VolumeSource['options'] }
  >
  readonly networks: readonly { readonly id: string; readonly name: string; readonly subnets: readonly string[] }[]
  /** The containers' names by id. */
  readonly containers: ReadonlyMap<string, string>
  readonly volumeDrivers: readonly string[]
  readonly networkDrivers: readonly string[]
}

/** What the user has asked for. */
export interface PlanOptions {
  readonly only: readonly Kind[]
  /** The objects to migrate; all if there are none. */
  readonly names: readonly string[]
  /** Whether an object gets another name if its own is taken. */
  readonly rename: boolean
  /** Whether `migrate swarm` has switched this dockerd's services to Shoal, so that their volumes are here already. */
  readonly isSwitched?: boolean
  /** Why the engine would refuse containers, by id. */
  readonly refusals: ReadonlyMap<string, string>
}

/** take: to be done; there: done before; left: cannot be done, for the reason in `note`. */
type Action = 'take' | 'there' | 'left'

interface Common {
  readonly action: Action
  readonly name: string
  readonly note: string | null
  /** The keys of steps that must succeed first. */
  readonly needs: readonly string[]
}

/** What happens to one object. */
export type Step = Common &
  (
    | { readonly kind: 'images'; readonly image: ImageSource; readonly bytes: number }
    | { readonly kind: 'networks'; readonly network: NetworkSource }
    | { readonly kind: 'volumes'; readonly volume: VolumeSource }
    | { readonly kind: 'containers'; readonly container: ContainerSource }
  )

/** A key that identifies an object among all kinds. */
export const keyOf = (kind: Kind, id: string): string => `${kind} ${id}`
