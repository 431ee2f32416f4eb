import type { NetworkPolicy } from '#proto'
import type { OverlayContext } from '../context.js'
import { deleteTable, type TableModel } from '../firewall/table-model.js'
import { TableReader } from '../firewall/table-reader.js'
import { TableWriter } from '../firewall/table-writer.js'
import type { BridgeEndpoint } from './bridge-endpoint.js'
import { defaultBridgeTable, defaultBridgeTableId } from './default-bridge-table.js'
import { egressTable, egressTableId, sourceCheckTable, sourceCheckTableId } from './egress-tables.js'

const TABLES = [
  { idOf: defaultBridgeTableId, build: defaultBridgeTable },
  { idOf: sourceCheckTableId, build: sourceCheckTable },
  { idOf: egressTableId, build: egressTable },
] as const

/** The families and names of the host's policy tables. */
export const policyTableIds = (instance: string): Pick<TableModel, 'family' | 'name'>[] =>
  TABLES.map(({ idOf }) => idOf(instance))

/** Removes the policy tables that an earlier daemon has left, except those in `keep` ("FAMILY NAME"). */
export async function removePolicyTables(
  { native, options }: Pick<OverlayContext, 'native' | 'options'>,
  keep: readonly string[] = [],
): Promise<void> {
  const reader = new TableReader(native, null)
  for (const table of policyTableIds(options.instance)) {
    if (keep.includes(`${table.family} ${table.name}`)) continue
    if ((await reader.ruleCounts(table.family, table.name)).size > 0) await native.netNft(null, deleteTable(table))
  }
}

/** What the host's policy tables are made from. */
export interface HostFiltersModules {
  /** Null if the cluster restricts nothing. */
  policy(): NetworkPolicy | null
  endpoints(): readonly BridgeEndpoint[]
}

/** Enforces the cluster's network policy in the host's namespace. Each table exists only while it is needed. */
export class HostFilters {
  /** In the order of `TABLES`. */
  readonly writers: readonly TableWriter[]
  /** The write that has not begun yet. It will include all changes until it begins. */
  #queued: Promise<void> | null = null

  constructor(
    private readonly ctx: OverlayContext,
    private readonly modules: HostFiltersModules,
  ) {
    this.writers = TABLES.map(() => new TableWriter(ctx.native, null, ctx.log))
  }

  /** Replaces the tables of the previous daemon. */
  async start(): Promise<void> {
    await this.apply()
    const inUse = this.writers.flatMap((writer) => writer.table ?? [])
    await removePolicyTables(this.ctx, inUse)
  }

  /** Resolves when the kernel has the tables for the present policy and endpoints. */
  apply(): Promise<void> {
    this.#queued ??= this.ctx.locks.run('host-filters', async () => {
      await null // lets the caller set #queued before it is cleared
      this.#queued = null
      const policy = this.modules.policy()
      const endpoints = policy ? this.modules.endpoints() : []
      for (const [i, writer] of this.writers.entries()) {
        const table = policy && TABLES[i]!.build(this.ctx.options.instance, policy, endpoints)
        await (table ? writer.write(table) : writer.remove())
      }
    })
    return this.#queued
  }
}
