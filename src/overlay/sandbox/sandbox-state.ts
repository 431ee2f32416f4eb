import type { PortPublication, SandboxOwner, SandboxSpec } from '../contract.js'
import type { Attachment } from '../drivers/driver.js'
import type { TableWriter } from '../firewall/table-writer.js'
import type { ServersInFile } from './etc-files.js'

/** The part of a container's networking that is on disk. */
export interface SandboxRecord {
  spec: SandboxSpec
  /** Absent if the container runs for no service, and in the records of older versions. */
  owner?: SandboxOwner | undefined
  readonly netns: string | null
  attachments: readonly Attachment[]
  ports: readonly PortPublication[]
  /** The requested ports, and the endpoint that they are forwarded to. */
  published?: undefined | { readonly wanted: readonly PortPublication[]; readonly by: string | null }
}

/** A container's networking, with the parts that live in this process. */
export interface SandboxState extends SandboxRecord {
  /** Whether the resolver answers the container's DNS queries. */
  isServed: boolean
  table: TableWriter | null
  /** The same table for IPv6; null if there are no virtual addresses of that family. */
  table6: TableWriter | null
  /** The servers that this process last wrote into resolv.conf; null if it has not written it yet. */
  namesInFile: ServersInFile | null
}

/** Whether the container has a network namespace of its own. One that shares another's is served with that one. */
export const ownsNetns = (s: SandboxRecord): boolean => s.netns !== null && typeof s.spec.mode === 'string'
