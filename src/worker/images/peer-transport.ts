import {
  type FindImageRequest,
  type FindImageResponse,
  type ImageSource,
  Images,
  Registries,
  SpareImagesRequest,
  type SpareImagesResponse,
} from '#proto'
import { callUnary } from '../../common/grpc/index.js'
import { type Clock, unavailable } from '../../common/index.js'
import type { RegistryAuth } from '../../runtime/index.js'
import type { ImageTransport } from './distribution.js'
import { callManagers, type SwarmContext } from './manager-client.js'
import { FIND_TIMEOUT_MS } from './options.js'
import { HttpPeerClient, type PeerClient, type Unreachable } from './peer-client.js'

/** Asks a manager for the images in the current and previous specifications of all services. */
export async function listServiceImages(swarm: SwarmContext | null): Promise<readonly string[]> {
  if (!swarm) throw unavailable('noManager', 'no manager is known to this node')
  const answer = await callManagers(swarm, (client) =>
    callUnary(client, Images.ServiceImages, {}, { deadlineMs: FIND_TIMEOUT_MS }),
  )
  return answer.references
}

/** Asks the managers which spare copies this node has to keep. */
export const askForSpareImages = (
  swarm: SwarmContext,
  request: Omit<SpareImagesRequest, 'nodeId'>,
): Promise<SpareImagesResponse> =>
  callManagers(swarm, (client) =>
    callUnary(client, Images.SpareImages, SpareImagesRequest.create(request), { deadlineMs: FIND_TIMEOUT_MS }),
  )

/** Fetches images from other nodes over the cluster's network. */
export class PeerTransport implements ImageTransport {
  readonly #unreachable: Unreachable = new Map()

  constructor(private readonly clock: Clock) {}

  find(swarm: SwarmContext, request: FindImageRequest): Promise<FindImageResponse> {
    return callManagers(swarm, (client) => callUnary(client, Images.Find, request, { deadlineMs: FIND_TIMEOUT_MS }))
  }

  connect(swarm: SwarmContext, sender: ImageSource, image: string): PeerClient {
    return new HttpPeerClient(sender, image, { swarm, clock: this.clock, unreachable: this.#unreachable })
  }

  async credentials(swarm: SwarmContext, reference: string): Promise<RegistryAuth | undefined> {
    const { registry, username, password, identityToken } = await callManagers(swarm, (client) =>
      callUnary(client, Registries.Credentials, { reference }, { deadlineMs: FIND_TIMEOUT_MS }),
    )
    if (registry === '') return undefined
    return identityToken ? { identitytoken: identityToken } : { username, password }
  }
}
