import type { Service } from '../model.js'
import type { Project } from '../project.js'
import { mapServices } from './map-services.js'

/** The names that nodes have for the architectures of images. */
const ARCHITECTURES: Readonly<Record<string, string>> = { amd64: 'x86_64', arm64: 'aarch64' }

/** Adds constraints for a service's `platform`, and for a port that is published on the address of one node. */
export const withPlacement = (p: Project, nodeAddresses: readonly string[]): Project =>
  mapServices(p, (s): Service => {
    const architecture = s.platform?.replace(/^linux\/?/, '').split('/')[0]
    const addresses = nodeAddresses.filter((address) => s.ports?.some((port) => port.host_ip === address))
    const added = [
      ...(architecture ? [`node.platform.arch==${ARCHITECTURES[architecture] ?? architecture}`] : []),
      ...addresses.filter((address) => !address.startsWith('127.')).map((address) => `node.ip==${address}`),
    ]
    if (added.length === 0) return s
    const constraints = [...(s.deploy?.placement?.constraints ?? []), ...added]
    return { ...s, deploy: { ...s.deploy, placement: { ...s.deploy?.placement, constraints } } }
  })
