// Bugs in the verification of updates, to show that the release matrix finds them. This module is also their loader hook.
import type { LoadHook } from 'node:module'
import { type CodeChange, plantingHook } from '../../plants.js'
import type { Kind, Layout } from './plan.js'

export interface MatrixPlant extends CodeChange {
  /** A cell that finds it. */
  readonly cell: readonly [Layout, Kind]
}

export const MATRIX_PLANTS: Readonly<Record<string, MatrixPlant>> = {
  onlyRoot: {
    bug: 'the pages that visitors use are not requested',
    check: 'status',
    cell: ['one', 'page-500'],
    file: 'manager/deploys/rehearsals/probe-rules.js',
    replace: ['slice(0, PRODUCTION_PAGES_MAX)', 'slice(0, BUG ? 0 : PRODUCTION_PAGES_MAX)'],
  },
  programPaths: {
    bug: 'a path that only programs request counts as a page',
    check: 'cron',
    cell: ['one', 'good'],
    file: 'worker/gateway/haproxy-paths.js',
    replace: ['opened.get(route)', '(BUG ? read : opened).get(route)'],
  },
  earlyVisitors: {
    bug: 'a new task gets visitors before it has passed',
    check: 'failures',
    cell: ['one', 'all-500'],
    file: 'manager/dispatcher/task-availability.js',
    replace: ['verification === VerificationState.VERIFICATION_PENDING', '!BUG && $&'],
  },
  stopFirst: {
    bug: 'the old task is stopped first, although its service can run twice',
    check: 'wait',
    cell: ['proxy', 'good'],
    file: 'manager/deploys/verification/plan.js',
    replace: ['mayStartFirst && !shortage', '!BUG && $&'],
  },
  shortHold: {
    bug: 'requests are not held until the verdict and the rollback',
    check: 'failures',
    cell: ['uploads', 'silent'],
    file: 'manager/project-policy/request-holds.js',
    replace: ['expectedHoldMs(restartMs) +', 'BUG ? HIDDEN_ERROR_MS : $&'],
  },
  endlessStart: {
    bug: 'a release without a migration gets the time of one for its start',
    check: 'status',
    cell: ['one', 'silent'],
    file: 'manager/deploys/verification/verifier.js',
    replace: ['return verification.mayHaveMigrated ?', 'return BUG || verification.mayHaveMigrated ?'],
  },
  unnamedAddress: {
    bug: 'a node does not report the sockets of a task on loopback',
    check: 'cause',
    cell: ['proxy', 'loopback'],
    file: 'worker/tasks/startup-watch.js',
    replace: ['seen.loopbackSockets?.find(', '!BUG && $&'],
  },
  noRollback: {
    bug: 'a release that fails after its deploy stays',
    check: 'serves',
    cell: ['proxy', 'post-500'],
    file: 'manager/deploys/deployments/rollback-window.js',
    replace: ['if (!isCurrent ||', 'if (BUG || !isCurrent ||'],
  },
}

export const load: LoadHook = plantingHook(MATRIX_PLANTS)
