// The values that flags and lab files have in common. Each parser throws `invalid` with the value and its form.
import { isIP } from 'node:net'
import { parseNonNegativeDuration } from '../common/duration.js'
import { invalid } from '../common/errors.js'
import { joinHostPort } from '../common/host-port.js'
import { parseSize } from '../common/size.js'
import type { Impairment } from './faults.js'
import { type HostSpec, type PublishedPort, ROLES } from './plan.js'

const DELAY_MS_MAX = 60_000
/** The factors of tc(8)'s units, in bits per second. */
const RATE_UNITS: Readonly<Record<string, number>> = { gbit: 1e9, mbit: 1e6, kbit: 1e3 }
export const RATE_MAX = 10e9
const RATE_MIN = 8e3
/** Every IPv4 host must accept 576 bytes, and the hosts' interfaces have 1500. */
const [MTU_MIN, MTU_MAX] = [576, 1500]
/** Loss is applied in millionths. */
const LOSS_PERCENT_MIN = 0.0001
const CPUS_MIN = 0.05
/** With less, the daemon alone is killed for lack of memory. */
const MEMORY_BYTES_MIN = 192 * 2 ** 20

const refuse = (what: string, text: string, form: string): never => {
  throw invalid('badValue', `invalid ${what} ${JSON.stringify(text)}: ${form}`)
}

function parseDelayMs(what: string, text: string): number {
  const ms = (parseNonNegativeDuration(text) ?? Number.NaN) / 1e6
  return ms <= DELAY_MS_MAX ? ms : refuse(what, text, 'use a duration of up to 60s, such as 80ms')
}

function parseLossPercent(text: string): number {
  const percent = text === '0' ? 0 : Number(/^(\d*\.?\d+)%$/.exec(text)?.[1])
  if (percent === 0 || (percent >= LOSS_PERCENT_MIN && percent <= 100)) return percent
  return refuse('loss', text, `use a percentage from ${LOSS_PERCENT_MIN}% to 100%, such as 2%, or 0`)
}

function parseRate(text: string): number {
  if (text === '0') return 0
  const [, number, unit = ''] = /^(\d*\.?\d+)([kmg]bit)$/.exec(text.toLowerCase()) ?? []
  const rate = Math.round(Number(number) * (RATE_UNITS[unit] ?? Number.NaN))
  if (rate >= RATE_MIN && rate <= RATE_MAX) return rate
  return refuse('rate', text, 'use 8kbit to 10gbit, such as 10mbit, or 0 for no limit')
}

function parseMtu(text: string): number {
  const mtu = /^\d+$/.test(text) ? Number(text) : Number.NaN
  if (mtu === 0 || (mtu >= MTU_MIN && mtu <= MTU_MAX)) return mtu === MTU_MAX ? 0 : mtu
  return refuse('mtu', text, `use ${MTU_MIN} to ${MTU_MAX} bytes, or 0 for no limit`)
}

/** The properties of a link, as flags and files name them. */
export const LINK_KEYS = ['delay', 'jitter', 'loss', 'rate', 'mtu'] as const
export type LinkTexts = { readonly [key in (typeof LINK_KEYS)[number]]?: string }

export const parseImpairment = ({ delay, jitter, loss, rate, mtu }: LinkTexts): Impairment => ({
  ...(delay !== undefined && { delayMs: parseDelayMs('delay', delay) }),
  ...(jitter !== undefined && { jitterMs: parseDelayMs('jitter', jitter) }),
  ...(loss !== undefined && { lossPercent: parseLossPercent(loss) }),
  ...(rate !== undefined && { bitsPerSecond: parseRate(rate) }),
  ...(mtu !== undefined && { mtu: parseMtu(mtu) }),
})

/** The inverse of `parseImpairment`. */
export function impairmentTexts({ delayMs, jitterMs, lossPercent, bitsPerSecond, mtu }: Impairment): LinkTexts {
  const rate = (bits: number): string => {
    const unit = Object.entries(RATE_UNITS).find(([, factor]) => bits >= factor)
    return unit ? `${bits / unit[1]}${unit[0]}` : '0'
  }
  return {
    ...(delayMs !== undefined && { delay: `${delayMs}ms` }),
    ...(jitterMs !== undefined && { jitter: `${jitterMs}ms` }),
    ...(lossPercent !== undefined && { loss: `${lossPercent}%` }),
    ...(bitsPerSecond !== undefined && { rate: rate(bitsPerSecond) }),
    ...(mtu !== undefined && { mtu: String(mtu) }),
  }
}

/** Parses [ADDRESS:]PORT:LAB-PORT[@HOST]. An IPv6 address is in brackets. */
export function parsePublish(text: string): PublishedPort {
  const [, v6, v4, port, labPort, host] =
    /^(?:\[([^\]]+)\]:|([\d.]+):)?(\d+):(\d+)(?:\/tcp)?(?:@(.+))?$/.exec(text) ?? []
  const address = v6 ?? v4 ?? '127.0.0.1'
  if (!isIP(address) || ![port, labPort].every((p) => Number(p) >= 1 && Number(p) <= 65535))
    refuse('port', text, 'use [ADDRESS:]PORT:LAB-PORT[@HOST] with TCP ports, such as 8080:80')
  return { address, port: Number(port), labPort: Number(labPort), ...(host !== undefined && { host }) }
}

/** "127.0.0.1:8080" or "[::1]:8080". */
export const listenText = ({ address, port }: PublishedPort): string => joinHostPort({ host: address, port })

/** The inverse of `parsePublish`. */
export const publishText = (p: PublishedPort): string => `${listenText(p)}:${p.labPort}${p.host ? `@${p.host}` : ''}`

export function parseCpus(text: string): number {
  const cpus = /^\d*\.?\d+$/.test(text) ? Number(text) : Number.NaN
  return cpus >= CPUS_MIN ? cpus : refuse('cpus', text, `use a number of at least ${CPUS_MIN}, such as 1.5`)
}

export function parseMemory(text: string): number {
  const bytes = parseSize(text) ?? 0
  return bytes >= MEMORY_BYTES_MIN ? bytes : refuse('memory', text, 'use a size of at least 192m, such as 1g')
}

export function parseDisk(text: string): number {
  const bytes = parseSize(text) ?? 0
  return bytes >= 2 ** 29 && bytes <= 2 ** 40 ? bytes : refuse('disk', text, 'use a size from 512m to 1t, such as 10g')
}

export const parseRole = (text: string): HostSpec['role'] =>
  ROLES.find((role) => role === text) ?? refuse('role', text, `use one of ${ROLES.join(', ')}`)

/** The role of a host for which none is given. */
export const defaultRole = (name: string): HostSpec['role'] =>
  /^m\d*$/.test(name) ? 'manager' : name === 'client' ? 'none' : 'worker'
