import { join } from 'node:path'
import { LOG_DRIVERS } from '../../common/rules/log-drivers.js'
import type { ShimLog } from '../../runtime/index.js'
import type { Container } from '../container/container.js'
import type { LocalLog } from '../contract.js'
import { fluentd } from './fluentd.js'
import { gelf } from './gelf.js'
import { journald } from './journald.js'
import { extraAttributes, type ForwardingDriver, type Options, parseFlag, parseSize, refuse } from './options.js'
import { syslog } from './syslog.js'
import { checkTag, expandTag } from './tag.js'

/** Drivers whose lines go to a log server. */
const FORWARDING: Readonly<Record<string, ForwardingDriver>> = { fluentd, gelf, journald, syslog }

export { LOG_DRIVERS }

/** Built into dockerd, and missing here. */
const UNSUPPORTED = ['awslogs', 'etwlogs', 'gcplogs', 'logentries', 'splunk']

/** Whether the name can only be that of a plugin. */
export const isPluginDriver = (driver: string): boolean => driver !== '' && !LOG_DRIVERS.includes(driver)

/** Client libraries compare the whole text. @throws invalid */
export const refuseDriver = (driver: string): never =>
  refuse(`logger: no log driver named '${driver}' is registered`, { driver })

const COMMON = ['labels', 'labels-regex', 'env', 'env-regex', 'tag', 'mode', 'max-buffer-size']
const FILES = [...COMMON, 'max-file', 'max-size', 'compress']
const REMOTE = [...COMMON, 'cache-disabled', 'cache-max-size', 'cache-max-file', 'cache-compress']

const optionsOf = (driver: string): readonly string[] =>
  isForwarded(driver) ? [...REMOTE, ...FORWARDING[driver]!.options] : FILES

/**
 * Validates a driver and its options. Host-dependent checks (sockets, DNS) happen at container start, and so does a
 * plugin's check of its own options. @throws invalid, with Docker's messages
 */
export function checkLogDriver(driver: string, options: Options): void {
  if (driver === '' || UNSUPPORTED.includes(driver)) refuseDriver(driver)
  if (driver === 'none') return
  if (options.mode && !['blocking', 'non-blocking'].includes(options.mode))
    refuse(`logger: logging mode not supported: ${options.mode}`, { mode: options.mode })
  if (options['max-buffer-size'] && options.mode !== 'non-blocking')
    refuse(`logger: max-buffer-size option is only supported with 'mode=non-blocking'`)
  files(driver, options)
  parseFlag('cache-disabled', options)
  if (isPluginDriver(driver)) return
  for (const key of Object.keys(options))
    if (!optionsOf(driver).includes(key)) refuse(`unknown log opt '${key}' for ${driver} log driver`, { option: key })
  for (const key of ['labels-regex', 'env-regex'])
    if (options[key])
      try {
        new RegExp(options[key])
      } catch (e) {
        refuse(`log opt ${key}: ${(e as Error).message}`, { option: key })
      }
  checkTag(options.tag ?? '')
  FORWARDING[driver]?.check(options)
}

/**
 * docker's `local` driver, and the copies of lines that go elsewhere, are rotated by default; json-file only if asked
 * to.
 */
const LOCAL_MAX_SIZE_BYTES = 20 * 1024 ** 2
const LOCAL_MAX_FILES = 5
/** Beside a plugin that serves `logs`, the cache only has to keep the last lines. */
const LAST_LINES_CACHE: Options = { 'cache-max-size': '1m', 'cache-max-file': '2' }
const DEFAULT_BUFFER_BYTES = 1024 ** 2

/** Whether the driver sends its lines to a log server or a plugin. */
export const isForwarded = (driver: string): boolean => Object.hasOwn(FORWARDING, driver) || isPluginDriver(driver)

/** Whether there is a file that `logs` can read. */
const hasLocalLog = (driver: string, options: Options): boolean =>
  driver !== 'none' && !(isForwarded(driver) && parseFlag('cache-disabled', options) === true)

export function hasReadableLog({ record }: Container): boolean {
  const { Type, Config } = record.hostConfig.LogConfig ?? {}
  return record.pluginReadsLogs || hasLocalLog(Type || 'json-file', Config ?? {})
}

interface Files {
  readonly maxSizeBytes: number
  readonly maxFiles: number
  /** Null for the driver's default. */
  readonly compress: boolean | null
}

const optionPrefix = (driver: string): string => (isForwarded(driver) ? 'cache-' : '')

function files(driver: string, options: Options): Files {
  const prefix = optionPrefix(driver)
  const rotates = driver !== 'json-file'
  const size = options[`${prefix}max-size`]
  const count = options[`${prefix}max-file`]
  const maxSizeBytes = size && size !== '-1' ? parseSize(size) : rotates ? LOCAL_MAX_SIZE_BYTES : 0
  const maxFiles = count ? Number(count) : rotates ? LOCAL_MAX_FILES : 1
  if (!Number.isInteger(maxFiles) || maxFiles < 1) refuse(`max-file cannot be less than 1: '${count}'`)
  // Without a limit of size there is only one file, whatever their number may be. dockerd accepts that silently.
  return {
    maxSizeBytes,
    maxFiles: maxSizeBytes === 0 ? 1 : maxFiles,
    compress: parseFlag(`${prefix}compress`, options),
  }
}

/**
 * Whether old files are compressed, which needs rotated ones. This is decided at the start, when the daemon's options
 * and the container's are merged.
 */
function isCompressed(driver: string, { maxFiles, compress }: Files): boolean {
  const prefix = optionPrefix(driver)
  if (compress === true && maxFiles < 2)
    refuse(
      `failed to initialize logging driver: ${prefix}compress cannot be true when ${prefix}max-file is less than 2 or ${prefix}max-size is not set`,
    )
  return compress ?? (driver !== 'json-file' && maxFiles > 1)
}

/** The files that the shim writes for a container; null if there are none. */
export function localLogOf(container: Container): LocalLog | null {
  const { Type: driver = 'json-file', Config } = container.record.hostConfig.LogConfig ?? {}
  const options = Config ?? {}
  if (!hasLocalLog(driver, options)) return null
  const attributes = isForwarded(driver) ? null : extraAttributes(container, options)
  return { path: container.logPath, maxFiles: maxLogFiles(container), attributes: attributes ?? {} }
}

/** How many files the log of a container can have. */
export function maxLogFiles(container: Container): number {
  const { Type: driver = 'json-file', Config } = container.record.hostConfig.LogConfig ?? {}
  return files(driver, Config ?? {}).maxFiles
}

/**
 * Where and how the shim writes a container's log; null for the driver `none`. `nativeDir`: the directory of the
 * programs that the shim starts.
 */
export async function shimLog(container: Container, nativeDir: string): Promise<ShimLog | null> {
  const { Type: driver = 'json-file', Config } = container.record.hostConfig.LogConfig ?? {}
  const options = Config ?? {}
  if (driver === 'none') return null
  const rotation = files(driver, container.record.pluginReadsLogs ? { ...LAST_LINES_CACHE, ...options } : options)
  const bufferBytes = options['max-buffer-size'] ? parseSize(options['max-buffer-size']) : DEFAULT_BUFFER_BYTES
  return {
    driver: 'json-file',
    path: hasLocalLog(driver, options) ? container.logPath : null,
    maxSizeBytes: rotation.maxSizeBytes,
    maxFiles: rotation.maxFiles,
    compressor: isCompressed(driver, rotation) ? join(nativeDir, 'shoal-compress') : null,
    mode: options.mode === 'non-blocking' ? 'non-blocking' : 'blocking',
    bufferBytes,
    extra: isForwarded(driver) ? null : extraAttributes(container, options),
    plugin: isPluginDriver(driver),
    forward: Object.hasOwn(FORWARDING, driver)
      ? await FORWARDING[driver]!.forward(container, options, {
          nativeDir,
          tag: expandTag(options.tag || '{{.ID}}', container),
          bufferBytes,
        })
      : null,
  }
}
