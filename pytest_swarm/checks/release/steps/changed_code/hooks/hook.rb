# Reports the changed lines that Ruby 2.6 or later runs. It writes at once, so a kill or a fork loses nothing.
# It requires no library, whose version might then conflict with the application's bundle.
folder = __dir__
names = Dir.children("#{folder}/wanted")
syntax = RubyVM::AbstractSyntaxTree if defined?(RubyVM::AbstractSyntaxTree)
report = ->(*fields) { File.write("#{folder}/report", "#{fields.join("\t")}\n", mode: "ab") rescue nil }

events_of = lambda do |code|
  lines = code.trace_points.select { |_, event| %i[line call b_call].include?(event) }.map(&:first)
  code.each_child { |child| lines.concat(events_of.(child)) }
  lines
end

# Gives each line the innermost node around it that has an event. A block within a method belongs to that method.
assign = lambda do |node, events, function, owners|
  lines = node.first_lineno..node.last_lineno
  next unless lines.any? { |line| events[line] }

  function = [lines.first, node.children[-2]] if %i[DEFN DEFS].include?(node.type)
  lines.each { |line| owners[line] = [lines, *function] unless owners[line] && owners[line][1] > function[0] }
  node.children.grep(syntax::Node).each do |child|
    is_block = child.type == :SCOPE && %i[ITER LAMBDA].include?(node.type) && function[1].empty?
    assign.(child, events, is_block ? [child.first_lineno, ""] : function, owners)
  end
end

follow = lambda do |code, number, changed, source|
  owners = {}
  assign.(syntax.parse(source.force_encoding("UTF-8")), events_of.(code).to_h { |line| [line, true] }, [0, ""], owners)
  waiting = owners.slice(*changed.split.map(&:to_i))
  waiting.each { |line, (_, *function)| report.("line", number, line, 0, *function) }
  seen = {}
  TracePoint.new(:line, :call, :b_call) do |point|
    next if seen[place = [point.event, point.lineno]]

    waiting.each do |line, (lines, start, name)|
      # A function's first line also runs when it is only defined.
      is_inside = point.lineno > start || point.event != :line
      report.("line", number, line, 1, start, name) if lines.cover?(point.lineno) && is_inside
    end
    seen[place] = true
  end.enable(target: code) unless waiting.empty?
  report.("loaded", number)
end

if syntax
  TracePoint.new(:script_compiled) do |point|
    code = point.instruction_sequence
    next if point.eval_script || !names.include?(name = File.basename(code.path))

    Dir.children("#{folder}/wanted/#{name}").each do |number|
      changed, source = File.binread("#{folder}/wanted/#{name}/#{number}").split("\n", 2)
      follow.(code, number, changed, source) if source == File.binread(code.path)
    end
  rescue StandardError, SyntaxError
    report.("process", "ruby", Process.pid, 0)
  end.enable
  report.("process", "ruby", Process.pid, "inf")
end
