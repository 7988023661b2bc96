// Positions for the nodes, edges and edge labels of a FlowGraph.
import { Graph, layout } from '@dagrejs/dagre';

export interface FlowNode {
  key: string;
  width: number;
  height: number;
  tone?: 'ok' | 'warn' | 'bad';
}

export interface FlowEdge {
  from: string;
  to: string;
  label?: string;
  /** What the label is about, for its tooltip and for screen readers. */
  means?: string;
  /** How many columns it crosses at least. */
  span?: number;
  tone?: 'live' | 'bad' | 'gone';
}

interface Point {
  x: number;
  y: number;
}

/** A smooth curve through the points, leaving and entering each along the graph's direction. */
function curve(points: Point[], across: boolean): string {
  return points.map(({ x, y }, at) => {
    const last = points[at - 1];
    if (!last) return `M${x} ${y}`;
    const [midX, midY] = [(last.x + x) / 2, (last.y + y) / 2];
    return across ? `C${midX} ${last.y} ${midX} ${y} ${x} ${y}` : `C${last.x} ${midY} ${x} ${midY} ${x} ${y}`;
  }).join('');
}

/** Nodes get their top left corner, edges the centre of their label. */
export function layOut<Node extends FlowNode>(nodes: Node[], edges: FlowEdge[], rankdir: 'LR' | 'TB') {
  const across = rankdir === 'LR';
  const graph = new Graph().setGraph({ rankdir, nodesep: 16, edgesep: 12, ranksep: across ? 72 : 48, marginx: 4, marginy: 12 });
  for (const { key, width, height } of nodes) graph.setNode(key, { width, height });
  for (const { from, to, label, span = 1 } of edges) graph.setEdge(from, to, { minlen: span, ...(label && { width: label.length * 7.5 + 18, height: 22, labelpos: 'c' }) });
  layout(graph);
  const port = (key: string, side: 1 | -1): Point => {
    const { x, y, width, height } = graph.node(key);
    return across ? { x: x + (side * width) / 2, y } : { x, y: y + (side * height) / 2 };
  };
  return {
    width: Math.ceil(graph.graph().width ?? 0),
    height: Math.ceil(graph.graph().height ?? 0),
    nodes: nodes.map((node) => ({ ...node, x: graph.node(node.key).x - node.width / 2, y: graph.node(node.key).y - node.height / 2 })),
    edges: edges.map((edge) => {
      const { points, x = 0, y = 0 } = graph.edge(edge.from, edge.to);
      // An edge between neighbouring columns bends only to pass through its label.
      const between = points.length > 3 || edge.label ? points.slice(1, -1) : [];
      return { ...edge, x, y, path: curve([port(edge.from, 1), ...between, port(edge.to, -1)], across) };
    }),
  };
}

/** The first free lane for each span of rows, so that lines in one lane never overlap. */
function lanesOf(spans: [number, number][]): number[] {
  const lanes: [number, number][][] = [];
  return spans.map(([top, bottom]) => {
    const free = lanes.findIndex((taken) => taken.every(([from, to]) => to < top || from > bottom));
    const lane = free < 0 ? lanes.push([]) - 1 : free;
    lanes[lane]?.push([top, bottom]);
    return lane;
  });
}

/** For a screen that is too narrow for `graph`: its nodes in one column of this width, with the edges in lanes to their left. */
export function stacked<Node extends FlowNode>(graph: ReturnType<typeof layOut<Node>>, width: number): typeof graph {
  const [GAP, LABEL_ROW, PORT] = [14, 26, 16];
  const order = [...graph.nodes].sort((one, next) => one.y + one.height / 2 - (next.y + next.height / 2) || one.x - next.x);
  const labelled = (key: string) => graph.edges.filter(({ to, label }) => to === key && label);
  let bottom = 0;
  const rows = new Map(order.map((node) => {
    const y = bottom + (bottom && GAP) + LABEL_ROW * labelled(node.key).length;
    bottom = y + node.height;
    return [node.key, { ...node, y }];
  }));
  const top = (key: string): number => rows.get(key)?.y ?? 0;
  const sources = order.map(({ key }) => key).filter((key) => graph.edges.some(({ from }) => from === key));
  const lanes = lanesOf(sources.map((key) => {
    const ends = [top(key) + PORT, ...graph.edges.filter(({ from }) => from === key).map(({ to }) => top(to))];
    return [Math.min(...ends), Math.max(...ends)];
  }));
  const laneCount = Math.max(0, ...lanes) + 1;
  const left = Math.min(width / 4, 18 + 10 * laneCount);
  const edges = graph.edges.map((edge) => {
    const lane = 8 + ((lanes[sources.indexOf(edge.from)] ?? 0) * (left - 18)) / laneCount;
    const start = `M${left} ${top(edge.from) + (rows.get(edge.from)?.height ?? 0) - PORT}H${lane}`;
    if (!edge.label) return { ...edge, path: `${start}V${top(edge.to) + PORT}H${left}` };
    const y = top(edge.to) - LABEL_ROW * labelled(edge.to).indexOf(edge) - 18;
    return { ...edge, x: (left + width) / 2 - PORT, y, path: `${start}V${y}H${width - 2 * PORT}V${top(edge.to)}` };
  });
  return { width, height: bottom, nodes: [...rows.values()].map((node) => ({ ...node, x: left, width: width - left - 8 })), edges };
}
