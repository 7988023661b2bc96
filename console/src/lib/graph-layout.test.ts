// The layout of a graph for a narrow screen.
import { expect, test } from 'vitest';
import { layOut, stacked } from './graph-layout';

test('a wide graph is stacked within the width, in the order of its flow and without overlaps', () => {
  const pipelines = ['traces', 'metrics', 'logs', 'profiles'];
  const nodes = ['out', ...pipelines, 'in'].map((key) => ({ key, width: 200, height: 54 }));
  const edges = pipelines.flatMap((key) => [{ from: 'in', to: key }, { from: key, to: 'out', label: '1.2K spans/s' }]);
  const laid = stacked(layOut(nodes, edges, 'TB'), 300);
  expect([laid.nodes[0]?.key, laid.nodes.at(-1)?.key]).toEqual(['in', 'out']);
  expect(Math.max(...laid.nodes.map(({ x, width }) => x + width))).toBeLessThanOrEqual(300);
  const labels = laid.edges.filter(({ label }) => label).map(({ y }) => ({ y: y - 11, height: 22 }));
  const boxes = [...laid.nodes, ...labels].sort((one, next) => one.y - next.y);
  expect(boxes.filter(({ y, height }, at) => y + height > (boxes[at + 1]?.y ?? laid.height))).toEqual([]);
});
