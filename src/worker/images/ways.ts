import { type FindImageRequest, type FindImageResponse, type ImageSource, Images, Registries } from '#proto'
import { callUnary } from '../../common/grpc/index.js'
import { type Clock, unavailable } from '../../common/index.js'
import type { RegistryAuth } from '../../runtime/index.js'
import type { ImageWays } from './images.js'
import { FIND_MS } from './options.js'
import { Peer, type PeerLink, type Unreachable } from './peer.js'
import { askManagers, type NodePlace } from './place.js'

/** Asks a manager for the images in the current and previous specifications of all services. */
export async function listServiceImages(place: NodePlace | null): Promise<readonly string[]> {
  if (!place) throw unavailable('noManager', 'no manager is known to this node')
  const answer = await askManagers(place, (client) =>
    callUnary(client, Images.ServiceImages, {}, { deadlineMs: FIND_MS }),
  )
  return answer.references
}

/** Fetches images from other nodes over the cluster's network. */
export class ClusterWays implements ImageWays {
  readonly #unreachable: Unreachable = new Map()

  constructor(private readonly clock: Clock) {}

  find(place: NodePlace, request: FindImageRequest): Promise<FindImageResponse> {
    return askManagers(place, (client) => callUnary(client, Images.Find, request, { deadlineMs: FIND_MS }))
  }

  connect(place: NodePlace, sender: ImageSource, image: string): PeerLink {
    return new Peer(sender, image, { place, clock: this.clock, unreachable: this.#unreachable })
  }

  async credentials(place: NodePlace, reference: string): Promise<RegistryAuth | undefined> {
    const { registry, username, password, identityToken } = await askManagers(place, (client) =>
      callUnary(client, Registries.Credentials, { reference }, { deadlineMs: FIND_MS }),
    )
    if (registry === '') return undefined
    return identityToken ? { identitytoken: identityToken } : { username, password }
  }
}
