// Parts of a node's description that do not depend on its engine.
import { X509Certificate } from 'node:crypto'
import { networkInterfaces } from 'node:os'
import type { Platform } from '#proto'
import { isPublicAddress } from '../../common/rules/data-path.js'

/** How many addresses of its network interfaces a node reports. */
const ADDRESSES_MAX = 16

/** The platform of this machine, with the architecture as uname(1) names it. */
export const nodePlatform = (): Platform => ({
  architecture: { x64: 'x86_64', arm64: 'aarch64' }[process.arch as string] ?? process.arch,
  os: 'linux',
})

/** The subject and public key of the first root certificate in `ca` (PEM). */
export function issuerOf(ca: string): { subject: Uint8Array; publicKey: Uint8Array } {
  const x = new X509Certificate(ca)
  return { subject: Buffer.from(x.subject), publicKey: x.publicKey.export({ type: 'spki', format: 'der' }) }
}

/** Returns the public addresses of this machine's network interfaces. */
export const publicInterfaceAddresses = (): string[] =>
  Object.values(networkInterfaces())
    .flatMap((addresses = []) => addresses.map(({ address }) => address).filter(isPublicAddress))
    .sort()
    .slice(0, ADDRESSES_MAX)
