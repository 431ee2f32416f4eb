import type { Problem } from './contract.js'

/** What identifies a problem for as long as it lasts: "crash_loop/service/web". */
export const problemKey = ({ kind, subject }: Pick<Problem, 'kind' | 'subject'>): string =>
  `${kind}/${subject.type}/${subject.id ?? subject.name}`
