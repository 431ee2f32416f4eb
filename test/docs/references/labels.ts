import { LABELS, type LabelPlace } from '../../../src/common/rules/label-table.js'
import { code, page, table } from './markdown.js'

const labels = Object.entries(LABELS).filter(([, { isObsolete }]) => !isObsolete)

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
    `A label of a service, its containers or a volume is refused if it is misplaced or misspelt, or has a wrong value. So is a duration such as \`1M\`,
which can mean a minute or a month. A label that is unlike any of Shoal's, or is on a network, secret or config, only causes a warning.`,
    'Such a label that an earlier version has stored keeps its effect, or its lack of one. `shoal status` reports [label_ignored](problems.md#label_ignored) until it is corrected.',
    `An update is validated for what it changes. A service with a stored value that is now refused can still be scaled and updated,
with a warning. The labels of a group, such as \`shoal.domain\` and \`shoal.domain.tls\`, are validated together.`,
  ])
