import { redactSecrets, stringifyJson } from '../common/index.js'
import type { DaemonOptions } from './options.js'

/** The settings that SIGHUP may change, with dockerd's names. */
const RELOADABLE = {
  debug: 'debug',
  logLevel: 'log-level',
  labels: 'labels',
  liveRestore: 'live-restore',
  shutdownTimeoutSeconds: 'shutdown-timeout',
  insecureRegistries: 'insecure-registries',
  registryMirrors: 'registry-mirrors',
  authorizationPlugins: 'authorization-plugins',
  runtimes: 'runtimes',
  defaultRuntime: 'default-runtime',
  defaultShmBytes: 'default-shm-size',
  defaultIpcMode: 'default-ipc-mode',
  maxConcurrentDownloads: 'max-concurrent-downloads',
  maxConcurrentUploads: 'max-concurrent-uploads',
  maxDownloadAttempts: 'max-download-attempts',
  buildCache: 'builder',
  features: 'features',
  cdiSpecDirs: 'cdi-spec-dirs',
  imageGcThreshold: 'image-gc-threshold',
  diskWarningThreshold: 'disk-warning-threshold',
} as const satisfies Partial<Record<keyof DaemonOptions, string>>

/** The keys in daemon.json of other settings, where they are not the option's name with dashes. */
const FILE_KEYS: Partial<Record<keyof DaemonOptions, string>> = {
  corsHeader: 'api-cors-header',
  isCgroupParentDefault: 'cgroup-parent',
  tlsVerify: 'tlsverify',
  tlsCaCert: 'tlscacert',
  tlsCert: 'tlscert',
  tlsKey: 'tlskey',
  genericResources: 'node-generic-resources',
  defaultAdvertiseAddr: 'swarm-default-advertise-addr',
  cgroupDriver: 'exec-opts',
  execOptions: 'exec-opts',
  selinux: 'selinux-enabled',
  logOptions: 'log-opts',
  publishAddress: 'ip',
  ipMasquerade: 'ip-masq',
  dnsOptions: 'dns-opts',
}

const fileKey = (option: keyof DaemonOptions): string =>
  FILE_KEYS[option] ?? option.replace(/[A-Z]/g, (c) => `-${c.toLowerCase()}`)

/** Attributes of dockerd's event for settings that have no effect here. */
const WITHOUT_EFFECT = {
  'allow-nondistributable-artifacts': '[]',
  'cluster-advertise': '',
  'cluster-store': '',
  'cluster-store-opts': '{}',
}

/** What a reload changes. */
export interface Reload {
  /** The running configuration, with the changeable settings taken from the new one. */
  readonly options: DaemonOptions
  /** What has changed, by dockerd's names. */
  readonly changed: readonly string[]
  /** Settings that differ and need a restart, by their keys in daemon.json. */
  readonly needRestart: readonly string[]
  /** All changeable settings as they are after the reload: the attributes of the event. */
  readonly attributes: Readonly<Record<string, string>>
}

const text = (v: unknown): string => (typeof v === 'object' ? stringifyJson(v) : String(v))

/** Compares the running configuration with the new one; pure. */
export function planReload(now: DaemonOptions, next: DaemonOptions): Reload {
  const options = { ...now }
  const changed: string[] = []
  const needRestart = new Set<string>()
  const attributes: Record<string, string> = { ...WITHOUT_EFFECT }
  for (const key of Object.keys(now) as (keyof DaemonOptions)[]) {
    if (key === 'warnings' || key === 'refused') continue
    const name = (RELOADABLE as Partial<Record<keyof DaemonOptions, string>>)[key]
    const differs = text(now[key]) !== text(next[key])
    if (name !== undefined) {
      attributes[name] = redactSecrets(text(next[key]))
      if (differs) {
        Object.assign(options, { [key]: next[key] })
        changed.push(name)
      }
    } else if (differs) needRestart.add(fileKey(key))
  }
  return { options, changed, needRestart: [...needRestart], attributes }
}
