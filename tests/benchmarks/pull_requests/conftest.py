"""The stacks' tests run only in the repositories that the benchmark creates."""

collect_ignore = ["bookshop", "helpdesk", "invoices", "tickets"]
