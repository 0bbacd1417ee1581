"""The stacks' tests run only in the repositories that the benchmark creates."""

collect_ignore = ["bookshop", "boxoffice", "helpdesk", "invoices", "laravel", "shop", "support", "tickets"]
