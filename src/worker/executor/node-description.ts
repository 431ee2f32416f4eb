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

/** Returns the public addresses of this machine's network interfaces. */
export const publicInterfaceAddresses = (): string[] =>
  Object.values(networkInterfaces())
    .flatMap((addresses = []) => addresses.map(({ address }) => address).filter(isPublicAddress))
    .sort()
    .slice(0, ADDRESSES_MAX)
