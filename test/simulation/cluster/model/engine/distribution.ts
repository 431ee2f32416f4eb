// The real exchange of images between nodes. Only the connection to the sending node is modelled.
import type { ImageSource as Sender } from '#proto'
import { notFound, unavailable } from '../../../../../src/common/index.js'
import type { LocalImageService } from '../../../../../src/runtime/index.js'
import type { PeerClient } from '../../../../../src/worker/images/peer-client.js'
import { PeerTransport } from '../../../../../src/worker/images/peer-transport.js'
import { ImageDistribution } from '../../../../../src/worker/index.js'
import type { Daemon } from '../daemon.js'

const REQUEST_MS = 20
const CONNECT_TIMEOUT_MS = 3000
/** How long a request waits for a blob that its node is still fetching. */
const ARRIVAL_TIMEOUT_MS = 10_000

export function createDistribution(daemon: Daemon, images: LocalImageService): ImageDistribution {
  const { host, process } = daemon
  const { sim } = host

  function connect(_swarm: unknown, { nodeId, hostname }: Sender): PeerClient {
    const read = async (digest: string, signal?: AbortSignal): Promise<Buffer> => {
      for (const deadlineMs = process.monotonic() + ARRIVAL_TIMEOUT_MS; process.monotonic() < deadlineMs;) {
        await process.sleep(REQUEST_MS, signal)
        const peer = sim.host(nodeId)
        if (!peer?.daemon || !sim.network.answers(process, peer.daemon.process)) {
          await process.sleep(CONNECT_TIMEOUT_MS, signal)
          throw unavailable('peerSilent', `node ${hostname} does not answer`)
        }
        if (peer.imageDisk.blobs.has(digest)) return peer.imageDisk.blobs.get(digest)!
      }
      throw notFound('blobMissing', `the blob ${digest} is not here`)
    }
    return {
      ...{ nodeId, name: hostname, close() {} },
      document: (digest, _limit, signal) => read(digest, signal),
      bytes: async (digest, { from, to }, signal) => [(await read(digest, signal)).subarray(from, to)],
    }
  }

  return new ImageDistribution({
    ...{ images, clock: process, logger: sim.loggerOf(host), swarm: () => daemon.swarm() },
    transport: Object.assign(new PeerTransport(process), { connect }),
    server: () => ({ grant() {}, listen: async () => 0, accept: (connection) => connection.destroy(), close() {} }),
  })
}
