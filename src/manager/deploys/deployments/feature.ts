import { Stacks } from '#proto'
import type { ApiModules, Feature } from '../../feature/index.js'
import { missingNodeProblems } from '../../problems/missing-nodes.js'
import { automaticRollbackProblems, mismatchProblems } from '../../releases/index.js'
import { pendingProtectionProblems } from '../projects/pending-protection.js'
import { undoProblems } from '../rehearsals/undo-problems.js'
import type { StackWriter } from '../stacks/contract.js'
import { StackHistory } from './history.js'
import { admitReplacement } from './path-reconciler.js'

/** Defines the feature that keeps the revisions and deployments of stacks. */
export const stacks = (createWriter: (modules: ApiModules) => StackWriter): Feature<StackHistory> => ({
  admission: { validateNode: admitReplacement },
  problems: [automaticRollbackProblems, mismatchProblems, missingNodeProblems, pendingProtectionProblems, undoProblems],
  api: { service: Stacks, create: (modules) => new StackHistory({ ...modules, writer: createWriter(modules) }) },
  startLoops: ({ store }, history) => [history.startLoops(store)],
})
