import { PROBLEM_KINDS, PROBLEMS, type ProblemKind, type SubjectType } from '../../../src/common/rules/problem-kinds.js'
import { page } from './markdown.js'

const TITLES: Record<SubjectType, string> = {
  swarm: 'The swarm',
  node: 'Nodes',
  stack: 'Stacks',
  service: 'Services',
  container: 'Containers',
  network: 'Networks',
  domain: 'Domains',
  volume: 'Volumes and backups',
  user: 'Users',
}
const ONLY_IN = { hostStatus: 'Only `shoal status` on the host itself reports it', alerts: 'Only alerts report it' }

function section(kind: ProblemKind): string[] {
  const { subjects, meaning, remedy, onlyIn, severity, criticalIf } = PROBLEMS[kind]
  const sentences = [
    meaning,
    subjects.length > 1 && `The subject is a ${subjects.join(' or a ')}`,
    onlyIn && ONLY_IN[onlyIn],
  ]
  return [
    `### ${kind}`,
    `${sentences.filter(Boolean).join('. ')}.`,
    `**Severity:** ${severity}${criticalIf ? `; critical if ${criticalIf}` : ''}.`,
    `**Remedy:** ${remedy}.`,
  ]
}

export const problemsPage = (): string =>
  page('Problems', 'src/common/rules/problem-kinds.ts', [
    '`shoal status`, alerts and metrics [report the same problems](../manual/monitoring.md). Each heading below is a kind: `Kind` in\n`shoal status --json`, `kind` in an alert, and the label of `shoal_problems`.',
    ...Object.entries(TITLES).flatMap(([subject, title]) => [
      `## ${title}`,
      ...PROBLEM_KINDS.filter((kind) => !PROBLEMS[kind].onlyIn && PROBLEMS[kind].subjects[0] === subject).flatMap(
        section,
      ),
    ]),
    '## Problems without a metric',
    ...PROBLEM_KINDS.filter((kind) => PROBLEMS[kind].onlyIn).flatMap(section),
  ])
