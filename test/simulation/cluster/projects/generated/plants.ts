// Bugs in conditions that protect data, to show that the generated projects find them. This module is also their loader hook.
import type { LoadHook } from 'node:module'
import { type CodeChange, plantingHook } from '../../plants.js'

export const PROJECT_PLANTS: Readonly<Record<string, CodeChange>> = {
  openPorts: {
    bug: 'a cutover leaves published ports open',
    check: 'undo',
    file: 'manager/project-policy/cutover.js',
    replace: ["return stack !== '' &&", "return !BUG && stack !== '' &&"],
  },
  earlyTunnel: {
    bug: 'a tunnel runs during a cutover',
    check: 'undo',
    file: 'manager/project-policy/cutover.js',
    replace: ['deployment.project.rehearsal.deferredServices.includes(', '!BUG && $&'],
  },
  earlyWorker: {
    bug: 'a worker runs during a cutover',
    check: 'undo',
    file: 'manager/project-policy/cutover.js',
    replace: ['startsWhenOpen(deployment, spec.annotations.name)', '(!BUG && $&)'],
  },
  unsavedRedis: {
    bug: 'a Redis that keeps running does not save before the point',
    check: 'undo',
    file: 'manager/deploys/rehearsals/flush-data-stores.js',
    replace: ['=> runsRedis(spec)', '=> !BUG && runsRedis(spec)'],
  },
  skippedRestore: {
    bug: 'an undo takes the data for restored',
    check: 'schema',
    file: 'manager/deploys/rehearsals/cutover-restore.js',
    replace: ['hasOwnCopy(deployment, volume) && !(volume.pointRestore', '!BUG && $&'],
  },
  uncommittedStandby: {
    bug: 'the standby gets the data of a cutover that can still be undone',
    check: 'schema',
    file: 'worker/volumes/standby/sender.js',
    replace: ['!cutover || cutover.isCommitted', 'BUG || $&'],
  },
  lossBound: {
    bug: 'a failover states a tenth of the time that it has lost',
    check: 'rows',
    file: 'manager/volumes/promote-standby.js',
    replace: ['Math.ceil(maxLossMs)', 'Math.ceil(BUG ? maxLossMs / 10 : maxLossMs)'],
  },
  stoppedJob: {
    bug: "a deploy does not wait for another's job",
    check: 'jobs',
    file: 'manager/deploys/stacks/running-jobs.js',
    replace: ['!task.oneOff &&', '!BUG && $&'],
  },
  repeatedJob: {
    bug: 'a rollback runs the job of the earlier release',
    check: 'schema',
    file: 'manager/deploys/stacks/apply.js',
    replace: ['if (step.isComplete)', 'if (!BUG && step.isComplete)'],
  },
}

export const load: LoadHook = plantingHook(PROJECT_PLANTS)
