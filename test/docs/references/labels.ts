import { LABELS, type LabelPlace } from '../../../src/common/rules/label-table.js'
import { code, page, table } from './markdown.js'

const labels = Object.entries(LABELS)

/** The labels that users set in exactly these places. */
const labelTable = (...wanted: LabelPlace[]): string =>
  table(
    ['label', 'meaning', 'default', 'example'],
    labels.flatMap(([name, { places, meaning, usage }]) =>
      usage && places.join() === wanted.join() ? [[code(name), meaning, usage.default, code(usage.example)]] : [],
    ),
  )

export const labelsPage = (): string =>
  page('Labels', 'src/common/rules/label-table.ts', [
    "Shoal's own settings are labels, so that `docker` and stack files can set them.",
    '## Services',
    'Set these with `--label`, or under `deploy.labels` in a stack file. See [Services](../manual/services.md),\n[Autoscaling](../manual/autoscaling.md) and [Networks](../manual/networks.md).',
    labelTable('service'),
    '## Services or their containers',
    "These also work under a service's `labels` in a stack file. See [HTTPS](../manual/https.md) and [Jobs](../manual/jobs.md).",
    labelTable('service', 'container'),
    "## A service's containers",
    "Set these with `--container-label`, or under a service's `labels` in a stack file. A change replaces the tasks.",
    labelTable('container'),
    '## Volumes',
    'Set these with `volume-label` in `--mount`, or under the top-level `volumes` of a stack file. See\n[Backups](../manual/backups.md) and [Storage](../manual/storage.md).',
    labelTable('volume'),
    '## Nodes',
    'Set these with `shoal node update --label-add`.',
    labelTable('node'),
    '## Labels that Shoal sets',
    table(
      ['label', 'meaning'],
      labels.flatMap(([name, { meaning, usage }]) => (usage ? [] : [[code(name), meaning]])),
    ),
    '## Aliases',
    table(
      ['alias', 'label'],
      labels.flatMap(([name, { alias }]) => (alias ? [[code(alias), code(name)]] : [])),
    ),
    '## Validation',
    `A wrong value is refused, with the exceptions below. An ignored label causes a warning, and \`shoal status\` reports
[label_ignored](problems.md#label_ignored) until it is corrected.`,
    `| label | result |
|---|---|
| misplaced or misspelt | ignored |
| unlike any of Shoal's | only a warning |
| a wrong value of ${labels.flatMap(([name, { values }]) => (values ? code(name) : [])).join(', ')} | ignored |
| a value without the syntax of ${labels.flatMap(([name, { syntax }]) => (syntax ? code(name) : [])).join(', ')} | ignored, since the label may be your own. Refused if the service or volume uses another of these correctly |`,
    "Of a volume's own labels, `shoal status` reports only those of the last row, and only in a swarm.",
    `An update is validated for what it changes. A service with a stored value that is now refused can still be scaled and updated,
with a warning. The labels of a group, such as \`shoal.domain\` and \`shoal.domain.tls\`, are validated together.`,
  ])
