import {
  PROBLEM_KINDS,
  PROBLEMS,
  type ProblemDefinition,
  type ProblemKind,
  type Severity,
  type SubjectType,
} from '../../../src/common/rules/problem-kinds.js'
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
const SEVERITIES: Record<Severity, string> = { warning: 'Warning', critical: 'Critical' }

function section(kind: ProblemKind): string[] {
  const { subjects, meaning, remedy, severity, criticalIf } = PROBLEMS[kind]
  const sentences = [
    `**${SEVERITIES[severity]}**${criticalIf ? `, or critical if ${criticalIf}` : ''}`,
    meaning,
    subjects.length > 1 && `The subject is a ${subjects.join(' or a ')}`,
    remedy,
  ]
  return [`### ${kind}`, `${sentences.filter(Boolean).join('. ')}.`]
}

const sections = (isWanted: (problem: ProblemDefinition) => boolean): string[] =>
  PROBLEM_KINDS.filter((kind) => isWanted(PROBLEMS[kind])).flatMap(section)

export const problemsPage = (): string =>
  page('Problems', 'src/common/rules/problem-kinds.ts', [
    '`shoal status`, alerts and metrics [report the same problems](../manual/monitoring.md). Each heading below is a kind: `Kind` in\n`shoal status --json`, `kind` in an alert, and the label of `shoal_problems`. `shoal status` and alerts give the remedy for each case.',
    ...Object.entries(TITLES).flatMap(([subject, title]) => [
      `## ${title}`,
      ...sections(({ onlyIn, subjects }) => !onlyIn && subjects[0] === subject),
    ]),
    '## Problems without a metric',
    'Only `shoal status` on the host itself reports these.',
    ...sections(({ onlyIn }) => onlyIn === 'hostStatus'),
    '## Alerts without a metric',
    'Only alerts report these.',
    ...sections(({ onlyIn }) => onlyIn === 'alerts'),
  ])
