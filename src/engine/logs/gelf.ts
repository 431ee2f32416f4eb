import { hostname } from 'node:os'
import type { Container } from '../container/container.js'
import {
  extraAttributes,
  type ForwardingDriver,
  type Options,
  parseInteger,
  refuse,
  resolveHost,
  type ServerAddress,
  splitServer,
} from './options.js'

const COMPRESSIONS = ['gzip', 'zlib', 'none'] as const

/** Sends lines in Graylog's format, which Logstash and others accept too. */
export const gelf: ForwardingDriver = {
  options: [
    'gelf-address',
    'gelf-compression-type',
    'gelf-compression-level',
    'gelf-tcp-max-reconnect',
    'gelf-tcp-reconnect-delay',
  ],
  check(options) {
    const { network } = gelfAddress(options['gelf-address'] ?? '')
    for (const [prefix, of] of [
      ['gelf-compression-', 'udp'],
      ['gelf-tcp-', 'tcp'],
    ] as const)
      for (const name of Object.keys(options))
        if (name.startsWith(prefix) && network !== of)
          refuse(`${name} option is only supported with ${of.toUpperCase()}`, { option: name })
    compression(options)
    parseInteger('gelf-compression-level', options, 1, [-1, 9])
    reconnects(options)
  },
  async forward(container, options, { tag, bufferBytes }) {
    const { network, address, port } = gelfAddress(options['gelf-address'] ?? '')
    const { retriesMax, retryMs } = reconnects(options)
    return {
      driver: 'gelf',
      network,
      address: await resolveHost(address),
      port,
      format: 'unix',
      facility: 0,
      tag,
      hostname: hostname(),
      bufferBytes,
      fields: gelfFields(container, tag, extraAttributes(container, { ...options, tag: '' }) ?? {}),
      ...(network === 'udp' && {
        compression: compression(options),
        compressionLevel: parseInteger('gelf-compression-level', options, 1, [-1, 9]),
      }),
      retriesMax,
      retryMs,
    }
  },
}

function gelfAddress(text: string): ServerAddress {
  if (text === '') return refuse('gelf-address is a required parameter')
  const [, network, rest = ''] = /^(udp|tcp):\/\/(.+)$/.exec(text) ?? []
  const server = splitServer(rest, 0)
  if (!network || !server)
    return refuse(`gelf-address should be in form udp://HOST:PORT or tcp://HOST:PORT, got ${text}`)
  return { network: network as 'udp' | 'tcp', ...server, isTls: false }
}

function compression(options: Options): (typeof COMPRESSIONS)[number] {
  const text = options['gelf-compression-type'] || 'gzip'
  return (
    COMPRESSIONS.find((c) => c === text) ??
    refuse(`gelf: invalid compression type "${text}"; use ${COMPRESSIONS.join(', ')}`)
  )
}

/** After this many failed attempts in a row, the waiting lines are dropped. */
const reconnects = (options: Options): { retriesMax: number; retryMs: number } => ({
  retriesMax: parseInteger('gelf-tcp-max-reconnect', options, 0, [0, 1e9]),
  retryMs: 1000 * parseInteger('gelf-tcp-reconnect-delay', options, 1, [0, 86_400]),
})

/** The fields of a line, with dockerd's names. Additional fields begin with an underscore. */
export function gelfFields({ record: r }: Container, tag: string, extra: Options): Record<string, string> {
  return {
    _container_id: r.id,
    _container_name: r.name,
    _image_id: r.image,
    _image_name: r.imageReference,
    _command: [r.path, ...r.args].join(' '),
    _tag: tag,
    _created: new Date(r.createdMs).toISOString(),
    ...Object.fromEntries(Object.entries(extra).map(([key, value]) => [`_${key}`, value])),
  }
}
