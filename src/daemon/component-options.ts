// Derives the options of each component from the daemon's.
import { join } from 'node:path'
import type { GenericResource } from '#proto'
import { readFileText } from '../common/file-text.js'
import { invalid, parseJson } from '../common/index.js'
import type { ContainerDefaults, EngineOptions } from '../engine/index.js'
import { type createNetworkService, DEFAULT_ADDRESS_POOLS } from '../overlay/index.js'
import type { DaemonOptions } from './options.js'

interface Paths {
  readonly execRoot: string
  readonly nativeDir: string
  readonly dataRootId: string
}

export const addressPools = (o: DaemonOptions): DaemonOptions['defaultAddressPools'] =>
  o.defaultAddressPools.length > 0 ? o.defaultAddressPools : DEFAULT_ADDRESS_POOLS

export const networkOptions = (
  o: DaemonOptions,
  { execRoot, nativeDir, dataRootId }: Paths,
  instance: string,
): Parameters<typeof createNetworkService>[0] => ({
  root: join(o.dataRoot, 'network'),
  runDir: join(execRoot, 'network'),
  instance,
  bip: o.bip || null,
  bridge: o.bridge,
  fixedCidr: o.fixedCidr || null,
  defaultGateway: o.defaultGateway || null,
  ipv6: o.ipv6,
  fixedCidr6: o.fixedCidrV6 || null,
  defaultGateway6: o.defaultGatewayV6 || null,
  uniqueLocalSeed: dataRootId,
  icc: o.icc,
  masquerade: o.ipMasquerade,
  publishAddress: o.publishAddress === '0.0.0.0' ? '' : o.publishAddress,
  forwarding: o.ipForward,
  packetRules: o.iptables,
  packetRules6: o.ip6tables,
  fastPath: o.overlayFastPath,
  relay: o.userlandProxy ? join(nativeDir, 'shoal-relay') : null,
  resolver: join(nativeDir, 'shoal-resolver'),
  hostGateway: o.hostGatewayIp || null,
  defaultAddressPools: addressPools(o),
  ...(o.mtu > 0 ? { mtu: o.mtu } : {}),
  dns: { servers: o.dns, search: o.dnsSearch, options: o.dnsOptions },
})

/** None if the feature `cdi` is turned off. */
export const cdiSpecDirs = (o: DaemonOptions): readonly string[] => (o.features.cdi === false ? [] : o.cdiSpecDirs)

export const engineOptionsOf = (
  o: DaemonOptions,
  { execRoot, nativeDir, dataRootId }: Paths,
  cgroupParent: string,
  users: EngineOptions['users'],
): EngineOptions => ({
  dataRoot: o.dataRoot,
  dataRootId,
  execRoot,
  nativeDir,
  cgroupParent,
  defaultRuntime: o.defaultRuntime,
  runtimes: o.runtimes,
  cdiSpecDirs: cdiSpecDirs(o),
  logDriver: o.logDriver,
  logOptions: o.logOptions,
  defaultUlimits: o.defaultUlimits,
  init: o.init,
  defaults: containerDefaults(o),
  selinux: o.selinux,
  users,
  shutdownTimeoutSeconds: o.shutdownTimeoutSeconds,
  liveRestore: o.liveRestore,
  dns: { servers: o.dns, search: o.dnsSearch, options: o.dnsOptions },
})

export const imageSettings = (o: DaemonOptions) => ({
  insecureRegistries: o.insecureRegistries,
  mirrors: o.registryMirrors,
  downloadsMax: o.maxConcurrentDownloads,
  uploadsMax: o.maxConcurrentUploads,
  attemptsMax: o.maxDownloadAttempts,
  buildCache: o.buildCache,
})

export const containerDefaults = (o: DaemonOptions): ContainerDefaults => ({
  shmBytes: o.defaultShmBytes,
  ipcMode: o.defaultIpcMode,
  cgroupnsMode: o.defaultCgroupnsMode,
  noNewPrivileges: o.noNewPrivileges,
  seccomp: seccompOf(o.seccompProfile),
  network: o.bridge === 'none' ? 'none' : 'bridge',
})

function seccompOf(setting: string): ContainerDefaults['seccomp'] {
  if (setting === '') return 'default'
  return setting === 'unconfined' ? setting : (parseJson(readFileText(setting)) as object)
}

export const labelMap = (labels: readonly string[]): Record<string, string> =>
  Object.fromEntries(labels.map((l) => [l.split('=')[0]!, l.slice(l.indexOf('=') + 1)]))

/** Reads KIND=VALUE: a count if the value is a whole number, otherwise the name of one resource. */
export function parseGenericResource(text: string): GenericResource {
  const m = /^([A-Za-z0-9_-]+)=(.+)$/.exec(text)
  if (!m) throw invalid('badResource', `--node-generic-resource "${text}": use KIND=COUNT or KIND=NAME`)
  return /^\d+$/.test(m[2]!) ? { kind: m[1]!, value: '', count: Number(m[2]) } : { kind: m[1]!, value: m[2]!, count: 0 }
}
