// The versions of HAProxy and restic that Shoal needs, and where to get them. Ubuntu 22.04 has older ones. Pure.
import { atLeast } from '../version-order.js'

export interface HostProgram {
  readonly name: string
  readonly versionMin: string
  /** Where to get a newer version than the distribution's. */
  readonly source: string
}

export const HAPROXY: HostProgram = {
  name: 'HAProxy',
  versionMin: '2.6',
  source:
    'https://haproxy.debian.net (on Ubuntu 22.04: add-apt-repository ppa:vbernat/haproxy-2.8 && apt install haproxy)',
}

export const RESTIC: HostProgram = {
  name: 'restic',
  versionMin: '0.14',
  source: 'https://github.com/restic/restic/releases (unpack it with bunzip2, and install it as /usr/local/bin/restic)',
}

/** The version in the output of `haproxy -v` or `restic version`; null if it has none. */
export const versionIn = (output: string): string | null =>
  /(?<=version |restic )\d+\.\d+(?:\.\d+)?/.exec(output)?.[0] ?? null

/** Says that the version is too old, and where to get a newer one; null if it is not. */
export function tooOldMessage({ name, versionMin, source }: HostProgram, version: string): string | null {
  return atLeast(version, versionMin)
    ? null
    : `${name} ${version} is too old: install ${versionMin} or newer from ${source}`
}
