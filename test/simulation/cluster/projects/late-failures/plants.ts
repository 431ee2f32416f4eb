// Bugs that the scenarios of late failures have to find. `check` is the scenario's name. This module is also their loader hook.
import type { LoadHook } from 'node:module'
import { type CodeChange, plantingHook } from '../../plants.js'

const WINDOW = 'manager/deploys/deployments/rollback-window.js'

export const LATE_FAILURE_PLANTS: Readonly<Record<string, CodeChange>> = {
  noRollback: {
    bug: 'a release that fails after its deploy stays',
    check: 'rollback',
    file: WINDOW,
    replace: ['if (!isCurrent ||', 'if (BUG || !isCurrent ||'],
  },
  repeatedRollback: {
    bug: 'the deploy after an automatic rollback is rolled back too',
    check: 'rollback',
    file: WINDOW,
    replace: ['if (record.automaticRollback)', 'if (!BUG && record.automaticRollback)'],
  },
  revertedVariable: {
    bug: 'an automatic rollback brings back an old variable',
    check: 'limits',
    file: WINDOW,
    replace: ['hasChangedOnlyCode(tx, ended)', '(BUG || $&)'],
  },
  endlessWindow: {
    bug: 'a release is rolled back long after its deploy',
    check: 'crashLoop',
    file: WINDOW,
    replace: ['nowMs - openedMs > ROLLBACK_WINDOW_MS', '!BUG && $&'],
  },
  ignoredLimit: {
    bug: 'a release is rolled back below the limit of its label',
    check: 'threshold',
    file: 'manager/deploys/deployments/automatic-rollback.js',
    replace: ['!isWithinErrorLimit(view, service)', 'BUG || $&'],
  },
  unchangedProxy: {
    bug: 'the responses of an unchanged proxy are not compared',
    check: 'proxy',
    file: 'manager/releases/release-start.js',
    replace: ['id !== service.id', '!BUG && $&'],
  },
  hiddenOutage: {
    bug: 'a deploy keeps the errors of a domain from being alerted',
    check: 'outage',
    file: 'manager/problems/work.js',
    replace: ['errorsMs < DEPLOY_ERRORS_MAX_MS', 'BUG || $&'],
  },
  nodeTime: {
    bug: "a node's time of day is stored as a cluster time",
    check: 'clocks',
    file: 'manager/dispatcher/reported-times.js',
    replace: ['return known ??', 'if (BUG) return addMs(now, time - clusterMs(now)); $&'],
  },
  exitingWorker: {
    bug: 'a deploy succeeds while its worker keeps exiting',
    check: 'worker',
    file: 'manager/deploys/stacks/repeated-exits.js',
    replace: ['if (!isUpdated ||', 'if (BUG || !isUpdated ||'],
  },
  unusedPort: {
    bug: 'a first deploy waits for all published ports',
    check: 'unusedPort',
    file: 'common/rules/first-start.js',
    replace: ['ports.some(', "ports[BUG ? 'every' : 'some']("],
  },
  brokenMinimum: {
    bug: 'the cutover for an edited file stops a service with a minimum',
    check: 'minimum',
    file: 'manager/deploys/rehearsals/minimum-obstacle.js',
    replace: ['if (minimum &&', 'if (!BUG && minimum &&'],
  },
}

export const load: LoadHook = plantingHook(LATE_FAILURE_PLANTS)
