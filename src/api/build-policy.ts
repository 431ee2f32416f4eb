// The limits of a deployer's builds on this manager (docs/reference/deployers.md, "Builds").
import { totalmem } from 'node:os'
import type { BuildPolicy, Deployer } from '../buildkit/index.js'
import { diskUsageAt } from '../common/disk-usage.js'
import { conflict, forbidden, isStackPattern } from '../common/index.js'
import { printable } from '../common/printable.js'
import { stackImagePrefix } from '../common/rules/stack-image.js'
import { resolveDeployerImage } from './access/images.js'
import type { Scope } from './access/index.js'
import { spareBytes } from './archive-limit.js'
import type { ApiModules } from './contract.js'

/** The part of the manager's memory that deployers' builds share, and of its spare disk space that each may use. */
const HOST_SHARE = 0.5

/** Describes the user of a request to the builder. Undefined for an admin. */
export function deployerOf(m: ApiModules, scope: Scope | null): Deployer | undefined {
  if (!scope) return undefined
  const { user, stacks } = scope.caller
  return {
    id: JSON.stringify([user, stacks]),
    defaultStack: stacks.length === 1 && !isStackPattern(stacks[0]!) ? stacks[0]! : null,
    policyOf: (stack) => policyOf(m, scope, stack),
  }
}

async function policyOf(m: ApiModules, scope: Scope, stack: string): Promise<BuildPolicy> {
  const { cluster, facts } = m
  if (!scope.deploys(stack) || isStackPattern(stack)) throw scope.refusal(`an image of stack ${printable(stack, 100)}`)
  const { quotas } = cluster.features()
  const quota = await quotas.limitsOnNode(stack, cluster.state().nodeId)
  const otherwise = `build elsewhere and "shoal load" the image as ${stackImagePrefix(stack)}/NAME`
  if (!quota)
    throw forbidden(
      'quotaExcludesNode',
      `the quota of stack ${stack} keeps its tasks and builds off manager ${facts.name}: use a manager that meets its constraints, or ${otherwise}`,
    )
  const { usedBytes, availableBytes } = await diskUsageAt(facts.dataRoot)
  const diskBytes = Math.floor(
    HOST_SHARE * spareBytes({ totalBytes: usedBytes + availableBytes, freeBytes: availableBytes }),
  )
  if (diskBytes === 0)
    throw conflict('diskLimit', `manager ${facts.name} has no disk space for a build: ask an admin to free some`)
  const hostBytes = Math.floor(HOST_SHARE * (facts.resources?.memoryBytes ?? totalmem()))
  return {
    stack,
    // For a container, 0 would mean no limit.
    memoryBytes: Math.max(1, Math.min(hostBytes, quota.memoryBytes)),
    sharedMemoryBytes: hostBytes,
    nanoCpus: Number.isFinite(quota.nanoCpus) ? Math.max(1e7, quota.nanoCpus) : 0,
    diskBytes,
    resolveImage: (reference) => resolveDeployerImage(m, { stack, reference }, null),
  }
}
