import { join } from 'node:path'
import { parseNonNegativeDuration } from '../../common/index.js'
import {
  extraAttributes,
  type ForwardingDriver,
  type Options,
  parseFlag,
  parseInteger,
  parseSize,
  refuse,
  resolveHost,
  type ServerAddress,
  splitServer,
} from './options.js'

const PORT = 24224
/** With `fluentd-buffer-limit`, which counts lines, this bounds the shim's memory unless `max-buffer-size` does. */
const LINES_BYTES_MAX = 32 * 1024 * 1024

/** Sends lines by Fluentd's forward protocol, which Fluent Bit and Vector speak too. */
export const fluentd: ForwardingDriver = {
  options: [
    'fluentd-address',
    'fluentd-async',
    'fluentd-async-connect',
    'fluentd-async-reconnect-interval',
    'fluentd-buffer-limit',
    'fluentd-max-retries',
    'fluentd-read-timeout',
    'fluentd-request-ack',
    'fluentd-retry-wait',
    'fluentd-sub-second-precision',
    'fluentd-write-timeout',
  ],
  check(options) {
    fluentdAddress(options['fluentd-address'] ?? '')
    if (options['fluentd-async'] && options['fluentd-async-connect'])
      refuse('conflicting options: cannot specify both fluentd-async and fluentd-async-connect')
    settings(options, 0)
  },
  async forward(container, options, { nativeDir, tag, bufferBytes }) {
    const { isTls, ...where } = fluentdAddress(options['fluentd-address'] ?? '')
    const { id, name } = container.record
    const own = settings(options, bufferBytes)
    return {
      driver: 'fluentd',
      ...where,
      address: where.network === 'tcp' ? await resolveHost(where.address) : where.address,
      tls: isTls
        ? {
            program: join(nativeDir, 'shoal-tls'),
            name: where.address,
            arguments: own.acknowledged ? ['--answers'] : [],
          }
        : null,
      format: 'unix',
      facility: 0,
      tag,
      hostname: '',
      fields: {
        container_id: id,
        container_name: `/${name}`,
        ...extraAttributes(container, { ...options, tag: '' }),
      },
      ...own,
    }
  },
}

/** Reads the driver's options. A container never waits for the server, so timeouts have no effect. @throws invalid */
function settings(options: Options, bufferBytes: number) {
  for (const name of ['fluentd-read-timeout', 'fluentd-write-timeout']) milliseconds(name, options, 0)
  // Docker takes a suffix here, as for a size: 8k are 8192 lines.
  const bufferLines = parseSize(options['fluentd-buffer-limit'] || '0')
  const retryMs = milliseconds('fluentd-retry-wait', options, 1000)
  return {
    bufferLines,
    bufferBytes: bufferLines > 0 && !options['max-buffer-size'] ? LINES_BYTES_MAX : bufferBytes,
    async: parseFlag('fluentd-async', options) ?? parseFlag('fluentd-async-connect', options) ?? false,
    acknowledged: parseFlag('fluentd-request-ack', options) ?? false,
    subSecond: parseFlag('fluentd-sub-second-precision', options) ?? false,
    retryMs: milliseconds('fluentd-async-reconnect-interval', options, retryMs) || retryMs,
    retriesMax: Math.min(parseInteger('fluentd-max-retries', options, 0, [0, 2 ** 32 - 1]), 2 ** 31 - 1),
  }
}

/** Reads a duration as Go writes it, such as "1.5s". A bare number means milliseconds. */
function milliseconds(name: string, options: Options, fallback: number): number {
  const text = options[name]
  if (!text) return fallback
  const nanos = parseNonNegativeDuration(/^[\d.]+$/.test(text) ? `${text}ms` : text)
  if (nanos === null) return refuse(`log opt ${name}: invalid duration "${text}"; use one like 500ms or 2s`)
  return Math.round(nanos / 1e6)
}

/** Reads HOST[:PORT], tcp://, tls:// or unix://PATH. Without an address it is this host's own server. */
export function fluentdAddress(text: string): ServerAddress {
  if (text === '') return { network: 'tcp', address: '127.0.0.1', port: PORT, isTls: false }
  const [, scheme = 'tcp', rest = ''] = /^(?:([a-z]+):\/\/)?(.+)$/.exec(text) ?? []
  if (scheme === 'unix' && rest.startsWith('/')) return { network: 'unix', address: rest, port: 0, isTls: false }
  const server = ['tcp', 'tls'].includes(scheme) ? splitServer(rest, PORT) : null
  if (!server) return refuse(`invalid fluentd-address "${text}": use HOST[:PORT], tcp://, tls:// or unix:///PATH`)
  return { network: 'tcp', ...server, isTls: scheme === 'tls' }
}
