// Compares networks and volumes that exist with their definitions in a file. Neither can be changed in place.

import type { VolumeJson } from '../common/api/volume.js'
import { inRange } from '../common/ip.js'
import type { Network, Volume } from './model.js'

type Options = Readonly<Record<string, string>>

/** A network as the Engine API lists it. */
export interface ExistingNetwork {
  readonly Id: string
  readonly Name: string
  readonly Scope?: string
  readonly Driver?: string
  readonly Internal?: boolean
  readonly Attachable?: boolean
  readonly EnableIPv4?: boolean
  readonly EnableIPv6?: boolean
  readonly IPAM?: {
    readonly Driver?: string
    readonly Options?: Options | null
    readonly Config?: readonly Pool[] | null
  }
  readonly Options?: Options | null
  readonly Labels?: Options | null
}

interface Pool {
  readonly Subnet?: string
  readonly IPRange?: string
  readonly Gateway?: string
  readonly AuxiliaryAddresses?: Options | null
}

/** The fields of a listed volume that are compared with its definition. */
export type ExistingVolume = Pick<VolumeJson, 'Name'> & Partial<Pick<VolumeJson, 'Driver' | 'Options' | 'Labels'>>

/** Options that engines add to a network by themselves. */
const ASSIGNED = /^com\.docker\.network\.(driver\.overlay\.vxlanid_list|ipam\.serial|enable_ipv[46])$/
/** Labels that Docker's commands and Shoal's add. */
const SYSTEM_LABEL = /^com\.docker\./

const change = (key: string, before: unknown, after: unknown): string[] =>
  before === after ? [] : [`${key} ${before ?? 'none'} -> ${after ?? 'none'}`]

/** The keys whose values differ. The values are not shown, since mount options can contain passwords. */
function changedKeys(
  section: string,
  before: Options | null | undefined,
  after: Options | undefined,
  ignored?: RegExp,
): string[] {
  return Object.keys({ ...before, ...after })
    .filter((key) => !matches(after?.[key], before?.[key]) && !(ignored?.test(key) && after?.[key] === undefined))
    .sort()
    .map((key) => `${section}.${key}`)
}

/** Whether `actual` can be the result of `wanted`, in which each `{{...}}` stands for any text. */
export function matches(wanted: string | undefined, actual: string | undefined): boolean {
  if (wanted === undefined || actual === undefined || !wanted.includes('{{')) return wanted === actual
  const prefix = wanted.slice(0, wanted.indexOf('{{')).trimEnd()
  const suffix = wanted.slice(wanted.lastIndexOf('}}') + 2).trimStart()
  return actual.length >= prefix.length + suffix.length && actual.startsWith(prefix) && actual.endsWith(suffix)
}

const driverName = (name: string): string => name.replace(/:latest$/, '')

/** How a network differs from its definition, by the keys of the file. What the file leaves to the engine is skipped. */
export function networkChanges(wanted: Network, actual: ExistingNetwork, defaultDriver: string): string[] {
  return [
    ...change('driver', driverName(actual.Driver ?? defaultDriver), driverName(wanted.driver || defaultDriver)),
    ...change('internal', actual.Internal ?? false, wanted.internal ?? false),
    ...change('attachable', actual.Attachable ?? false, wanted.attachable ?? false),
    ...(wanted.enable_ipv4 === undefined ? [] : change('enable_ipv4', actual.EnableIPv4 ?? true, wanted.enable_ipv4)),
    ...change('enable_ipv6', actual.EnableIPv6 ?? false, wanted.enable_ipv6 ?? false),
    ...changedKeys('driver_opts', actual.Options, wanted.driver_opts, ASSIGNED),
    ...change(
      'ipam.driver',
      driverName(actual.IPAM?.Driver || 'default'),
      driverName(wanted.ipam?.driver || 'default'),
    ),
    ...changedKeys('ipam.options', actual.IPAM?.Options, wanted.ipam?.options, ASSIGNED),
    ...poolChanges(wanted, actual.IPAM?.Config ?? []),
  ]
}

function poolChanges(wanted: Network, pools: readonly Pool[]): string[] {
  return (wanted.ipam?.config ?? []).flatMap(({ subnet, gateway, ip_range: range, aux_addresses: reserved }) => {
    if (!subnet) return []
    // `network resize` may have enlarged the subnet since it was created.
    const pool = pools.find((p) => inRange(subnet, p.Subnet ?? ''))
    if (!pool) return change('subnet', pools.map((p) => p.Subnet).join(' ') || undefined, subnet)
    const unlessSame = (key: string, before: string | undefined, after: string | undefined): string[] =>
      before && after && inRange(before, after) && inRange(after, before) ? [] : change(key, before, after)
    return [
      ...(gateway ? unlessSame('gateway', pool.Gateway, gateway) : []),
      ...unlessSame('ip_range', pool.IPRange || undefined, range || undefined),
      ...changedKeys('aux_addresses', pool.AuxiliaryAddresses, reserved),
    ]
  })
}

/** How a volume differs from its definition, by the keys of the file. */
export const volumeChanges = (wanted: Volume, actual: ExistingVolume): string[] => [
  ...change('driver', driverName(actual.Driver || 'local'), driverName(wanted.driver || 'local')),
  ...changedKeys('driver_opts', actual.Options, wanted.driver_opts),
]

/** The labels of a network or volume that differ from those in the file. */
export const labelChanges = (wanted: Network | Volume, actual: ExistingNetwork | ExistingVolume): string[] =>
  changedKeys('labels', actual.Labels, wanted.labels, SYSTEM_LABEL)
